image: blinky:1
replicas: 2
memory: 32Ki
greeting: hello
# Include kinds that have no controller. Their Pending claim would block --wait.
storedOnly: false
# Exit code of the test pod.
testExitCode: 0
# Give the Deployment's container a readiness probe, and let it exit at startup.
crashes: false
