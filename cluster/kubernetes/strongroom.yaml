# Three nodes, one pod each, on three machines. Needs Kubernetes 1.27 or newer: pods are numbered from 1
# (`ordinals.start`). Which node a pod is, its configuration says (config.yaml).
# The order of things is in docs/kubernetes.md: the Secret and the trust, config.yaml, init.yaml
# once, then this file.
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
---
# One at a time: of three voters, one may be away.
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
    - ports: [{port: api}]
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
  # All at once: those that wait to be added are not ready, and nobody waits for them. Updates still go one by one.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: strongroom}
  template:
    metadata:
      labels: {app.kubernetes.io/name: strongroom}
      # Before Velero saves the volume `backups`, the node writes a fresh backup to it. The shell is there to expand
      # the pod's name. A failed thaw does no harm: the node thaws by itself after a minute.
      annotations:
        # The volume `data` has the node's identity, which opens every key. This keeps it out of file system backups;
        # the label of its claim keeps it out of snapshots.
        backup.velero.io/backup-volumes-excludes: data
        pre.hook.backup.velero.io/container: node
        pre.hook.backup.velero.io/command: >-
          ["/bin/sh", "-c", "exec strongroom backup hook freeze --config /etc/strongroom/config/$POD_NAME.toml"]
        pre.hook.backup.velero.io/on-error: Fail
        pre.hook.backup.velero.io/timeout: 30s
        post.hook.backup.velero.io/container: node
        post.hook.backup.velero.io/command: >-
          ["/bin/sh", "-c", "exec strongroom backup hook thaw --config /etc/strongroom/config/$POD_NAME.toml"]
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
          image: registry.acme.example/strongroom:0.2.0
          imagePullPolicy: IfNotPresent
          args: [server, --config, /etc/strongroom/config/$(POD_NAME).toml]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # Which clients prefer. Kubernetes 1.35 and newer give a pod the zone of its machine; elsewhere it stays empty,
            # unless it is said as `zone` in place of this and in each configuration.
            - name: STRONGROOM_NODE__ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: STRONGROOM_NODE__ADVERTISE__API
              value: $(POD_NAME).strongroom-nodes.$(POD_NAMESPACE).svc:7420
            - name: STRONGROOM_NODE__ADVERTISE__PEER
              value: $(POD_NAME).strongroom-nodes.$(POD_NAMESPACE).svc:7421
          ports:
            - {name: api, containerPort: 7420}
            - {name: peer, containerPort: 7421}
            - {name: admin, containerPort: 7422}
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
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/strongroom}
            - {name: backups, mountPath: /var/backups/strongroom}
            - {name: config, mountPath: /etc/strongroom/config, readOnly: true}
            - {name: trust, mountPath: /etc/strongroom/trust, readOnly: true}
            # This node's part of the Secret, and no other's. Such a mount does not follow changes: a renewed
            # certificate takes effect with `kubectl rollout restart`, which fails no request.
            - name: tls
              mountPath: /etc/strongroom/tls
              subPathExpr: $(POD_NAME)
              readOnly: true
      volumes:
        - name: config
          configMap: {name: strongroom}
        # What is trusted follows changes: a new CA is believed within a minute or two, without a restart.
        - name: trust
          configMap: {name: strongroom-trust}
        - name: tls
          secret:
            secretName: strongroom-tls
            # With fsGroup this becomes 0440, owned by root and the group of the pod.
            defaultMode: 256 # 0400, in a way that every reader of YAML takes for the same
            items:
              - {key: strongroom-1.crt, path: strongroom-1/node.crt}
              - {key: strongroom-1.key, path: strongroom-1/node.key}
              - {key: strongroom-2.crt, path: strongroom-2/node.crt}
              - {key: strongroom-2.key, path: strongroom-2/node.key}
              - {key: strongroom-3.crt, path: strongroom-3/node.crt}
              - {key: strongroom-3.key, path: strongroom-3/node.key}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app.kubernetes.io/name: strongroom, velero.io/exclude-from-backup: "true"}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
    - metadata:
        name: backups
        labels: {app.kubernetes.io/name: strongroom}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
