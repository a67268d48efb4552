# Workers whose number follows the load: kubectl apply -k . (see README.md)
namespace: weir
resources:
  - workers.yaml
  - autoscaler.yaml
images: # change this to your registry
  - name: weir-worker
    newName: registry.example.org/weir-worker
    newTag: dev
