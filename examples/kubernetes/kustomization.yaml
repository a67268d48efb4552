# Three nodes and their workers: kubectl apply -k . (see README.md)
namespace: weir
resources:
  - namespace.yaml
  - nodes.yaml
  - workers.yaml
# patches: [{path: several-slots.yaml, target: {name: worker}}]
images: # change these to your registry
  - name: weir
    newName: registry.example.org/weir
    newTag: dev
  - name: weir-worker
    newName: registry.example.org/weir-worker
    newTag: dev
# The files from weir tls. The nodes read renewed certificates without a restart.
generatorOptions:
  disableNameSuffixHash: true
secretGenerator:
  - name: tls-weir-0
    files: [tls/weir-0/ca.pem, tls/weir-0/node.pem, tls/weir-0/node-key.pem]
  - name: tls-weir-1
    files: [tls/weir-1/ca.pem, tls/weir-1/node.pem, tls/weir-1/node-key.pem]
  - name: tls-weir-2
    files: [tls/weir-2/ca.pem, tls/weir-2/node.pem, tls/weir-2/node-key.pem]
