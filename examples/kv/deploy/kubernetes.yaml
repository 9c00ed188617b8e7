# Three nodes, for Kubernetes 1.31 or newer. "On Kubernetes" in docs/operations.md creates its Secret,
# and bootstraps the cluster with bootstrap.yaml. Set `image` before you apply this file.
#
# Changing `replicas` doesn't change the members of the cluster: that page has the steps for scaling.

# Gives each pod a host name.
apiVersion: v1
kind: Service
metadata:
  name: raft-kv-nodes
spec:
  clusterIP: None
  # The nodes must find each other before they can become ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: raft-kv
  ports:
    - { name: https, port: 7001, targetPort: https }
    - { name: raft, port: 7101, targetPort: raft }
---
# Leads clients to a node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: raft-kv
spec:
  selector:
    app.kubernetes.io/name: raft-kv
  ports:
    - { name: https, port: 7001, targetPort: https }
---
# Keeps a majority running while machines are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raft-kv
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: raft-kv
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raft-kv
spec:
  serviceName: raft-kv-nodes
  replicas: 3
  # A pod's number is its node's id, and ids begin with 1.
  ordinals:
    start: 1
  # The nodes of a new cluster wait for each other, so no pod can be ready before the others have started.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: raft-kv
  template:
    metadata:
      labels:
        app.kubernetes.io/name: raft-kv
    spec:
      automountServiceAccountToken: false
      # These variables would begin with RAFT_KV_, like the server's settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # One node in each zone and on each machine, as far as there are enough.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: raft-kv
            - weight: 50
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: raft-kv
      containers:
        - name: raft-kv
          # Built from Containerfile.
          image: raft-kv:0.2.0
          env:
            - name: ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DOMAIN
              value: raft-kv-nodes.$(NAMESPACE).svc
            # Loads a renewed Secret.
            - name: RAFT_KV_RELOAD_CREDENTIALS
              value: "true"
          args:
            - start
            - --id=$(ID)
            # The initial voters. Leave this as it is when you scale: all other pods join.
            - --cluster=1/raft-kv-1.$(DOMAIN):7101,2/raft-kv-2.$(DOMAIN):7101,3/raft-kv-3.$(DOMAIN):7101
            # `[::]` serves IPv4 too. If the kernel has no IPv6, replace each by 0.0.0.0, in both manifests.
            - --raft-addr=[::]:7101
            - --advertise-raft-addr=raft-kv-$(ID).$(DOMAIN):7101
            - --http-addr=[::]:7001
            - --advertise-http-addr=raft-kv-$(ID).$(DOMAIN):7001
            - --allow-host=raft-kv.$(NAMESPACE).svc
            - --data-dir=/var/lib/raft-kv/data
            - --raft-ca=/etc/raft-kv/ca.pem
            - --raft-cert=/etc/raft-kv/node-$(ID).pem
            - --raft-key=/etc/raft-kv/node-$(ID)-key.pem
            - --https
            - --tokens=/etc/raft-kv/tokens
            - --log-to=stderr
          ports:
            - { name: https, containerPort: 7001 }
            - { name: raft, containerPort: 7101 }
          readinessProbe:
            httpGet: { scheme: HTTPS, port: https, path: /ready }
            periodSeconds: 5
            timeoutSeconds: 3
          # Neither /health nor /ready, because restarting a node that waits for the others only delays them.
          livenessProbe:
            tcpSocket: { port: https }
            failureThreshold: 6
          # Enough for a store of 1 GiB: see "Plan a cluster" in docs/operations.md. The node sees only the
          # limit, and refuses puts by it. The last GiB is for peaks of requests, responses and watches.
          resources:
            requests: { cpu: 250m, memory: 3Gi }
            limits: { memory: 4Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: data, mountPath: /var/lib/raft-kv }
            - { name: secrets, mountPath: /etc/raft-kv, readOnly: true }
      volumes:
        - name: secrets
          secret:
            secretName: raft-kv
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        # See "Plan a cluster" in docs/operations.md. bootstrap.yaml creates the first three claims.
        resources:
          requests:
            storage: 8Gi
