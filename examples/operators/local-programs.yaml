# Rules for `serve --local-programs`, which run the example operators from the root of the clone.
- match: {image: "example.com/blinky-operator:*"}
  command: [kopf, run, examples/operators/blinky/blinky.py]
- match: {image: "example.com/fleet-controller:*"}
  command: [python, examples/operators/fleet/controller.py]
- match: {image: "example.com/guard:*"}
  command: [python, examples/operators/guard/webhook.py]
