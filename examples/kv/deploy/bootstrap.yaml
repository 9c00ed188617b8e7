# Creates and bootstraps the volumes of a new cluster for kubernetes.yaml. Use the same image, storage and
# placement in both files, and run `kubectl create -f bootstrap.yaml` once.
#
# The Jobs have no names, so `kubectl apply` refuses them. Keep this file away from tools that deploy
# automatically: after lost volumes, it could create a second cluster.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: { name: data-raft-kv-1 }
    spec: &claim { accessModes: [ReadWriteOnce], resources: { requests: { storage: 8Gi } } }
  - <<: &job
      apiVersion: batch/v1
      kind: Job
      metadata: { generateName: raft-kv-bootstrap-, labels: &labels { app: raft-kv-bootstrap } }
    spec:
      <<: &once { backoffLimit: 0, ttlSecondsAfterFinished: 600 }
      template:
        metadata: { labels: *labels, annotations: { id: "1" } }
        spec:
          <<: &pod
            restartPolicy: Never
            automountServiceAccountToken: false
            enableServiceLinks: false
            securityContext:
              runAsNonRoot: true
              runAsUser: 10001
              runAsGroup: 10001
              fsGroup: 10001
              seccompProfile: { type: RuntimeDefault }
            # A volume stays in the zone of its first pod, and a local one on its machine.
            affinity:
              podAntiAffinity:
                preferredDuringSchedulingIgnoredDuringExecution:
                  - weight: 100
                    podAffinityTerm:
                      topologyKey: topology.kubernetes.io/zone
                      labelSelector: { matchLabels: *labels }
                  - weight: 50
                    podAffinityTerm:
                      topologyKey: kubernetes.io/hostname
                      labelSelector: { matchLabels: *labels }
            containers:
              - name: raft-kv
                image: raft-kv:0.2.0
                env:
                  - { name: ID, valueFrom: { fieldRef: { fieldPath: "metadata.annotations['id']" } } }
                  - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
                  - { name: DOMAIN, value: raft-kv-nodes.$(NAMESPACE).svc }
                args:
                  - bootstrap
                  - --id=$(ID)
                  - --cluster=1/raft-kv-1.$(DOMAIN):7101,2/raft-kv-2.$(DOMAIN):7101,3/raft-kv-3.$(DOMAIN):7101
                  - --raft-addr=[::]:7101
                  - --http-addr=127.0.0.1:7001
                  - --data-dir=/var/lib/raft-kv/data
                  - --raft-ca=/etc/raft-kv/ca.pem
                  - --raft-cert=/etc/raft-kv/node-$(ID).pem
                  - --raft-key=/etc/raft-kv/node-$(ID)-key.pem
                # As in kubernetes.yaml, so that the node fits where its volume is.
                resources: { requests: { cpu: 250m, memory: 3Gi } }
                securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
                volumeMounts:
                  - { name: data, mountPath: /var/lib/raft-kv }
                  - { name: secrets, mountPath: /etc/raft-kv, readOnly: true }
          volumes:
            - { name: data, persistentVolumeClaim: { claimName: data-raft-kv-1 } }
            - &secrets { name: secrets, secret: { secretName: raft-kv, defaultMode: 0440 } }
  - { apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: data-raft-kv-2 }, spec: *claim }
  - <<: *job
    spec:
      <<: *once
      template:
        metadata: { labels: *labels, annotations: { id: "2" } }
        spec:
          <<: *pod
          volumes: [{ name: data, persistentVolumeClaim: { claimName: data-raft-kv-2 } }, *secrets]
  - { apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: data-raft-kv-3 }, spec: *claim }
  - <<: *job
    spec:
      <<: *once
      template:
        metadata: { labels: *labels, annotations: { id: "3" } }
        spec:
          <<: *pod
          volumes: [{ name: data, persistentVolumeClaim: { claimName: data-raft-kv-3 } }, *secrets]
