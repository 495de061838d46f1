# A greenhouse with twelve boards. Each Node names its type of board, and the simulated kubelet supplies the rest.
# A label such as i2c.kube32.io/0x77 attaches a sensor, for which a Device appears.
#
# Try:
#   python3 run.py serve --nodes examples/fleet/fleet.yaml
#                                                   Starts these boards instead of the default ones.
#   export KUBECONFIG=~/.kube/kube32-sim            In a second terminal.
#   kubectl get nodes -L kube32.io/board,topology.kubernetes.io/zone
#   kubectl get devices                             Six air sensors, a scale and a card reader.
#   python3 run.py preview --nodes examples/fleet/fleet.yaml -f manifests/blinky.yaml
#                                                   Needs no server.
---
# The control plane.
apiVersion: v1
kind: Node
metadata:
  name: gateway
  labels: { topology.kubernetes.io/zone: shed, node-role.kubernetes.io/control-plane: "" }
  annotations: { sim.kube32.io/runs-as: generic }
---
# Each growing bay has a BME688 air sensor.
apiVersion: v1
kind: Node
metadata:
  name: bay-1
  labels: { topology.kubernetes.io/zone: north, i2c.kube32.io/0x77: bus-0 }
  annotations: { sim.kube32.io/runs-as: esp32-s3 }
---
apiVersion: v1
kind: Node
metadata:
  name: bay-2
  labels: { topology.kubernetes.io/zone: north, i2c.kube32.io/0x77: bus-0 }
  annotations: { sim.kube32.io/runs-as: esp32-s3 }
---
apiVersion: v1
kind: Node
metadata:
  name: bay-3
  labels: { topology.kubernetes.io/zone: north, i2c.kube32.io/0x77: bus-0 }
  annotations: { sim.kube32.io/runs-as: esp32-c3 }
---
apiVersion: v1
kind: Node
metadata:
  name: bay-4
  labels: { topology.kubernetes.io/zone: south, i2c.kube32.io/0x77: bus-0 }
  annotations: { sim.kube32.io/runs-as: esp32-s3 }
---
apiVersion: v1
kind: Node
metadata:
  name: bay-5
  labels: { topology.kubernetes.io/zone: south, i2c.kube32.io/0x77: bus-0 }
  annotations: { sim.kube32.io/runs-as: esp32-c3 }
---
apiVersion: v1
kind: Node
metadata:
  name: bay-6
  labels: { topology.kubernetes.io/zone: south, i2c.kube32.io/0x77: bus-0 }
  annotations: { sim.kube32.io/runs-as: esp32-c3 }
---
# The pumps have no sensors.
apiVersion: v1
kind: Node
metadata:
  name: pump-1
  labels: { topology.kubernetes.io/zone: north }
  annotations: { sim.kube32.io/runs-as: esp32-c6 }
---
apiVersion: v1
kind: Node
metadata:
  name: pump-2
  labels: { topology.kubernetes.io/zone: south }
  annotations: { sim.kube32.io/runs-as: esp32-c6 }
---
# A board with PSRAM, for images.
apiVersion: v1
kind: Node
metadata:
  name: camera
  labels: { topology.kubernetes.io/zone: south }
  annotations: { sim.kube32.io/runs-as: esp32-s3-psram8 }
---
# A scale for the harvest.
apiVersion: v1
kind: Node
metadata:
  name: scale
  labels: { topology.kubernetes.io/zone: shed, i2c.kube32.io/0x26: bus-0 }
  annotations: { sim.kube32.io/runs-as: atoms3-lite }
---
# An RFID card reader.
apiVersion: v1
kind: Node
metadata:
  name: door
  labels: { topology.kubernetes.io/zone: shed, i2c.kube32.io/0x28: bus-0 }
  annotations: { sim.kube32.io/runs-as: cardputer }
