# Expected on kube32: scheduled, then Failed with reason CapabilityAdmissionFailed. GPIO 19 belongs
#   to USB.
apiVersion: v1
kind: Pod
metadata:
  name: usb-pin-user
spec:
  containers:
  - name: main
    image: wasm://embedded/echo
    resources:
      requests:
        memory: 16Ki
        esp32.io/gpio-19: '1'
      limits:
        memory: 16Ki
