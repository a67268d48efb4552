# Workers of the pool linux. They start once the Secret worker exists, with their capability.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: worker
  labels: &labels
    app.kubernetes.io/name: weir
    app.kubernetes.io/component: worker
spec:
  replicas: 2
  serviceName: workers # does not exist: nothing connects to workers
  selector:
    matchLabels: *labels
  podManagementPolicy: Parallel
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 7200 # running builds end first
      containers:
        - name: worker
          image: weir-worker # weir and your build tools: see ../compose/Dockerfile
          args:
            - worker
            - --connect=/etc/weir/worker.cap
            - --state-dir=/var/lib/weir/state
            - --work-dir=/var/lib/weir/work
            - --slots=1 # without namespaces, builds that run at once can read each other's secrets
            - --allow-command
            - --job-user=nobody
            - --git-cache-limit=20GiB
            - --cache-limit=15GiB
            - --log-json
          # Kill only a worker that hangs. One that cannot build takes no jobs and recovers by itself.
          startupProbe:
            exec: &live
              command: [weir, health, --live]
            periodSeconds: 5
            timeoutSeconds: 15
            failureThreshold: 60
            terminationGracePeriodSeconds: 30
          livenessProbe:
            exec: *live
            periodSeconds: 60
            timeoutSeconds: 30
            failureThreshold: 10
            terminationGracePeriodSeconds: 30 # in place of the pod's two hours
          readinessProbe:
            exec:
              command: [weir, health]
            periodSeconds: 30
            timeoutSeconds: 15
          resources:
            requests:
              cpu: "2"
              memory: 4Gi
          # The worker is root, but runs builds as nobody, who cannot read the worker's secrets.
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [CHOWN, DAC_OVERRIDE, FOWNER, KILL, SETGID, SETUID]
            seccompProfile:
              type: RuntimeDefault
          volumeMounts:
            - name: state
              mountPath: /var/lib/weir
            - name: capability
              mountPath: /etc/weir
              readOnly: true
      volumes:
        - name: capability
          secret:
            secretName: worker
            defaultMode: 0400
  volumeClaimTemplates: # the worker's identity, undelivered logs, git clones and checkouts
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 50Gi
