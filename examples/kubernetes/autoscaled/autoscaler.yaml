apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: autoscaled-worker
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: autoscaled-worker
  minReplicas: 1
  maxReplicas: 20
  metrics:
    - type: External
      external:
        metric:
          name: weir_slots_wanted
          selector:
            matchLabels:
              pool: linux
        target:
          type: AverageValue
          averageValue: "1" # the --slots of one worker
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 600
