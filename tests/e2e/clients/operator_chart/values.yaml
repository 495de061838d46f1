image: operator:1
