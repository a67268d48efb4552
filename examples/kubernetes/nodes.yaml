# Three scheduler nodes: weir-0, weir-1 and weir-2.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weir
  labels: &labels
    app.kubernetes.io/name: weir
    app.kubernetes.io/component: node
spec:
  replicas: 3
  serviceName: nodes
  selector:
    matchLabels: *labels
  # Start all nodes together: they need each other to become ready. Updates still go one by one.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  template:
    metadata:
      labels: *labels
    spec:
      affinity: # puts each node on its own machine; remove this to try weir on a single machine
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: *labels
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30 # at SIGTERM, a leader first hands leadership over
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: weir
          image: weir
          args:
            - server
            - --data-dir=/var/lib/weir/data
            - --tls-dir=/etc/weir/tls/$(POD)
            - --advertise=$(POD).nodes.weir.svc:7000
            - --bootstrap-expect=3
            - --join=weir-0.nodes.weir.svc:7000,weir-1.nodes.weir.svc:7000,weir-2.nodes.weir.svc:7000
            - --http-listen=:7001
            - --log-json
          env:
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: WEIR_CAPABILITY # for kubectl exec -i weir-0 -- weir status < admin.cap
              value: /dev/stdin
          ports:
            - name: weir
              containerPort: 7000
            - name: https
              containerPort: 7001
          # A node answers once it has read its state and log, which can take long. Allow an hour.
          startupProbe:
            httpGet: &live
              path: /healthz
              port: https
              scheme: HTTPS
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: *live
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: https
              scheme: HTTPS
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/weir
            - name: tls
              mountPath: /etc/weir/tls
              readOnly: true
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: tls-weir-0
                  items:
                    - {key: ca.pem, path: weir-0/ca.pem}
                    - {key: node.pem, path: weir-0/node.pem}
                    - {key: node-key.pem, path: weir-0/node-key.pem}
              - secret:
                  name: tls-weir-1
                  items:
                    - {key: ca.pem, path: weir-1/ca.pem}
                    - {key: node.pem, path: weir-1/node.pem}
                    - {key: node-key.pem, path: weir-1/node-key.pem}
              - secret:
                  name: tls-weir-2
                  items:
                    - {key: ca.pem, path: weir-2/ca.pem}
                    - {key: node.pem, path: weir-2/node.pem}
                    - {key: node-key.pem, path: weir-2/node-key.pem}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates: # use a fast disk: each submit waits for it. Build logs take up to 20 GiB.
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 30Gi
---
# Gives each node a host name, even before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: nodes
  labels: &labels
    app.kubernetes.io/name: weir
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - {name: weir, port: 7000, targetPort: weir}
    - {name: https, port: 7001, targetPort: https}
---
# Evict a node only while the other two are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weir
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: weir
      app.kubernetes.io/component: node
