# Make the pods of new Jobs exit after two seconds, unless their template already sets a run time.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: jobs-end
spec:
  reinvocationPolicy: IfNeeded
  matchConstraints:
    resourceRules:
      - apiGroups: [batch]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [jobs]
  matchConditions:
    - name: run-seconds-unset
      expression: '!object.spec.template.?metadata.?annotations[?"sim.kube32.io/run-seconds"].hasValue()'
  mutations:
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: >-
          Object{spec: Object.spec{template: Object.spec.template{metadata: Object.spec.template.metadata{
            annotations: {"sim.kube32.io/run-seconds": "2"}
          }}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: jobs-end
spec:
  policyName: jobs-end
