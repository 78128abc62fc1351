# An unmanaged cluster of six nodes: three primaries, and a replica for each. For the recommended
# setup, use the chart in node/packaging/helm/shoal.
#
#   kubectl create secret generic shoal --from-literal password=$(openssl rand -hex 32) \
#       --from-literal cluster-secret=$(openssl rand -hex 32)
#   kubectl apply -f node/packaging/kubernetes/shoal.yaml
#   kubectl exec shoal-0 -- shoal ping --cluster --wait 60
#
# Build the image with the Dockerfile, push it to a registry that Kubernetes can pull from, and set
# the `image` fields below. Clients inside this Kubernetes cluster connect to shoal:6379 with the
# password. Use no quote or backslash in the Secret. A pod gets a new IP address each time it starts,
# so the nodes find each other by hostname.
apiVersion: v1
kind: Service
metadata:
  name: shoal-nodes
  labels: {app: shoal}
spec:
  # A headless service that gives each pod a DNS name. It includes pods that are not ready, because
  # nodes must find each other before they can become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: shoal}
  ports:
    - {name: client, port: 6379}
    - {name: bus, port: 16379}
---
apiVersion: v1
kind: Service
metadata:
  name: shoal
  labels: {app: shoal}
spec:
  # The entry point for clients, which routes to any node that is ready.
  selector: {app: shoal}
  ports:
    - {name: client, port: 6379}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: shoal
  labels: {app: shoal}
data:
  shoal.conf: |
    dir /data
    appendonly yes
    cluster-enabled yes
    cluster-node-timeout 5000
    cluster-seeds shoal-nodes
    cluster-auth require
    # When its pod is terminated, a primary fails over to a replica before it exits.
    shutdown-on-sigterm failover
    # Three quarters of the container's memory limit, which is set in the StatefulSet below.
    maxmemory 768mb
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal
  labels: {app: shoal}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: shoal}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal
  labels: {app: shoal}
spec:
  serviceName: shoal-nodes
  replicas: 6
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: shoal}
  template:
    metadata:
      labels: {app: shoal}
    spec:
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 1
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: shoal}
      containers:
        - name: shoal
          image: shoal
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # The secrets are read from standard input, so that they are in no file or command line.
          command:
            - sh
            - -c
            - |
              : "${REDISCLI_AUTH:?the password is empty}" "${BUS_SECRET:?the cluster-secret is empty}"
              exec shoal "$@" - <<END
              requirepass "$REDISCLI_AUTH"
              masterauth "$REDISCLI_AUTH"
              cluster-auth-secret "$BUS_SECRET"
              END
            - sh
          args:
            - /etc/shoal/shoal.conf
            - --cluster-announce-hostname
            - $(POD_NAME).shoal-nodes.$(POD_NAMESPACE).svc.cluster.local
            # Lets `shoal create` put a primary and its replica on different machines.
            - --availability-zone
            - $(NODE_NAME)
          env:
            # The probes, and commands that are run with kubectl exec, log in with this variable.
            - name: REDISCLI_AUTH
              valueFrom: {secretKeyRef: {name: shoal, key: password}}
            - name: BUS_SECRET
              valueFrom: {secretKeyRef: {name: shoal, key: cluster-secret}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: client, containerPort: 6379}
            - {name: bus, containerPort: 16379}
          # A node that is still loading its dataset passes the liveness probe, but not the
          # readiness probe.
          livenessProbe:
            exec: {command: [shoal, ping, --alive]}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A node is ready once the cluster is up and, if the node is a replica, it is
          # synchronized. A rolling update then stops the next pod. New pods become ready
          # only after the Job below has added them to the cluster, which requires
          # `podManagementPolicy: Parallel` and `publishNotReadyAddresses`.
          readinessProbe:
            exec: {command: [shoal, ping, --cluster]}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/shoal}
      volumes:
        - name: config
          configMap: {name: shoal}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
---
# Creates the cluster, and does nothing if it already exists. After
# `kubectl scale statefulset shoal --replicas 8`, add the new pods to the arguments below, run
# `kubectl delete job shoal-create`, and apply this file again. The new nodes join as replicas.
apiVersion: batch/v1
kind: Job
metadata:
  name: shoal-create
  labels: {app: shoal-create}
spec:
  backoffLimit: 10
  template:
    metadata:
      labels: {app: shoal-create}
    spec:
      restartPolicy: OnFailure
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: create
          image: shoal
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: REDISCLI_AUTH
              valueFrom: {secretKeyRef: {name: shoal, key: password}}
          args:
            - create
            - --wait
            - "300"
            - shoal-0.shoal-nodes
            - shoal-1.shoal-nodes
            - shoal-2.shoal-nodes
            - shoal-3.shoal-nodes
            - shoal-4.shoal-nodes
            - shoal-5.shoal-nodes
