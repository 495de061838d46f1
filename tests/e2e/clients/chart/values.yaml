image: blinky:1
replicas: 2
memory: 32Ki
greeting: hello
deployment: true
# kinds that the simulator keeps and does nothing with; a claim that stays Pending would make --wait wait for ever
storedOnly: false
# how the test pod ends
testExitCode: 0
