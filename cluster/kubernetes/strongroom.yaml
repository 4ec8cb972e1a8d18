# Three nodes, one pod each, on three machines. Needs Kubernetes 1.27 or newer: pods are numbered from 1
# (`ordinals.start`). A new pod waits until `strongroom setup` or `join` is run in it: see docs/reference/containers.md.

# Each node by its own name, ready or not: a node that waits to be added is reached through it.
apiVersion: v1
kind: Service
metadata:
  name: strongroom-nodes
  labels: {app.kubernetes.io/name: strongroom}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: strongroom}
  ports:
    - {name: api, port: 7420, targetPort: api}
    - {name: peer, port: 7421, targetPort: peer}
    - {name: web, port: 7443, targetPort: web}
---
# Any node, ready or not, for clients: without a quorum no node is ready, but each still answers lookups and reveals. A
# client that reaches a node which does not serve connects again.
apiVersion: v1
kind: Service
metadata:
  name: strongroom
  labels: {app.kubernetes.io/name: strongroom}
spec:
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: strongroom}
  ports:
    - {name: api, port: 7420, targetPort: api}
    - {name: web, port: 7443, targetPort: web}
---
# One at a time: of three voters, one may be offline.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: strongroom
  labels: {app.kubernetes.io/name: strongroom}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: strongroom}
---
# Peers speak to peers; metrics and health are for the machine's own probes and for Prometheus.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: strongroom
  labels: {app.kubernetes.io/name: strongroom}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: strongroom}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: api}, {port: web}]
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: strongroom}
    - ports: [{port: admin}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
          namespaceSelector: {}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: strongroom
  labels: {app.kubernetes.io/name: strongroom}
spec:
  serviceName: strongroom-nodes
  replicas: 3
  ordinals: {start: 1}
  # All at once, because no node is ready without a second one.
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and would replace a pod while another is down. Evict the pods instead.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: strongroom}
  template:
    metadata:
      labels: {app.kubernetes.io/name: strongroom}
      # Before Velero saves the volume `backups`, the node writes a fresh backup to it. A failed thaw does no harm:
      # the node thaws by itself after a minute.
      annotations:
        # The volume `identity` has the node's private key, and `data` the first administrator's profile. This keeps
        # both out of file system backups; the labels of their claims keep them out of snapshots.
        backup.velero.io/backup-volumes-excludes: data,identity
        pre.hook.backup.velero.io/container: node
        pre.hook.backup.velero.io/command: >-
          ["strongroom", "backup", "hook", "freeze", "--config", "/var/lib/strongroom/node/node.toml"]
        pre.hook.backup.velero.io/on-error: Fail
        pre.hook.backup.velero.io/timeout: 30s
        post.hook.backup.velero.io/container: node
        post.hook.backup.velero.io/command: >-
          ["strongroom", "backup", "hook", "thaw", "--config", "/var/lib/strongroom/node/node.toml"]
        post.hook.backup.velero.io/on-error: Continue
        post.hook.backup.velero.io/timeout: 30s
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than a node may take to hand over and finish what is under way. SIGTERM is all it needs: no preStop.
      terminationGracePeriodSeconds: 90
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: strongroom}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: strongroom}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: node
          # A release by its number, the same on every machine: with a tag that moves, a pod that is only restarted
          # would be an upgrade nobody asked for.
          image: registry.acme.example/strongroom:0.4.0
          imagePullPolicy: IfNotPresent
          # A pod never creates a cluster by itself: after the loss of a volume that would be a second one.
          # `setup` and `join` hold a lock on the folder until they have finished.
          command:
            - /bin/sh
            - -c
            - |
              trap exit TERM
              [ -e "$NODE_DIR/node.toml" ] || echo "this pod waits for strongroom setup or strongroom join"
              until [ -e "$NODE_DIR/node.toml" ] && flock --nonblock "$NODE_DIR" true; do sleep 1; done
              exec strongroom server --config "$NODE_DIR/node.toml"
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # For --dir and --address. The root of a volume is not the pod's own, so the node gets a folder in it.
            - name: NODE_DIR
              value: /var/lib/strongroom/node
            - name: NODE_ADDRESS
              value: $(POD_NAME).strongroom-nodes.$(POD_NAMESPACE).svc
            # The node's private key opens every recovery key, so `setup` and `join` keep it apart from the data.
            - name: STRONGROOM_SETUP_NODE_KEY
              value: /var/lib/strongroom-identity/identity.key
            # Clients prefer the nodes of their zone. Kubernetes 1.35 and newer give a pod the zone of its machine.
            - name: STRONGROOM_NODE__ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # The probes come from outside of the pod.
            - name: STRONGROOM_NODE__LISTEN__ADMIN
              value: 0.0.0.0:7422
            # The address in sign-in links. This one fits `kubectl port-forward`.
            - name: STRONGROOM_NODE__WEB__ADVERTISE
              value: 127.0.0.1:7443
            - name: STRONGROOM_NODE__BACKUP__FOLDER
              value: /var/backups/strongroom/files
            - name: STRONGROOM_NODE__BACKUP__KEEP
              value: "2"
          ports:
            - {name: api, containerPort: 7420}
            - {name: peer, containerPort: 7421}
            - {name: admin, containerPort: 7422}
            - {name: web, containerPort: 7443}
          # An hour: a node that has lost its state fetches it before it answers, perhaps over a slow line.
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # Where machines swap, a container that may use as much memory as it asks for does not: no open keyring in
          # the swap. No limit of processor time: a node that is held back misses its heartbeats.
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/strongroom}
            - {name: identity, mountPath: /var/lib/strongroom-identity}
            - {name: backups, mountPath: /var/backups/strongroom}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app.kubernetes.io/name: strongroom, velero.io/exclude-from-backup: "true"}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
    - metadata:
        name: identity
        labels: {app.kubernetes.io/name: strongroom, velero.io/exclude-from-backup: "true"}
      # Add a `storageClassName` whose volumes are encrypted, and are not copied together with the data.
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
    - metadata:
        name: backups
        labels: {app.kubernetes.io/name: strongroom}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
