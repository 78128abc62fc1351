# A cluster of six nodes: three primaries, and a replica for each.
#
#   kubectl apply -f node/packaging/kubernetes/shoal.yaml
#   kubectl exec shoal-0 -- shoal ping --cluster --wait 60
#
# The image has to be where the cluster finds it: build it with the Dockerfile, push it, and name it below. Clients in this Kubernetes cluster
# connect to shoal:6379. Pods get new addresses whenever they start, and find each other by their names.
apiVersion: v1
kind: Service
metadata:
  name: shoal-nodes
  labels: {app: shoal}
spec:
  # The names of the pods. Nodes that are not ready have to find each other, too.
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
  # Where clients begin: any node that serves.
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
    protected-mode no
    dir /data
    appendonly yes
    cluster-enabled yes
    cluster-node-timeout 5000
    cluster-seeds shoal-nodes
    # Before a pod ends, its node hands its slots over to a replica.
    shutdown-on-sigterm failover
    # Three quarters of the memory limit below.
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
      securityContext: {runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, fsGroup: 999}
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
          args:
            - /etc/shoal/shoal.conf
            - --cluster-announce-hostname
            - $(POD_NAME).shoal-nodes.$(POD_NAMESPACE).svc.cluster.local
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: client, containerPort: 6379}
            - {name: bus, containerPort: 16379}
          # A node that loads its data is alive, but not ready.
          livenessProbe:
            exec: {command: [shoal, ping, --alive]}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready means that the cluster serves and that a replica is synchronized, so a rollout
          # can stop the next pod. New pods become ready after the Job below has added them, which
          # requires podManagementPolicy: Parallel and publishNotReadyAddresses.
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
# Forms the cluster, and does nothing if it is there. After `kubectl scale statefulset shoal --replicas 8` name the new pods here, too, and
# apply it again (kubectl delete job shoal-create first): they become replicas.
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
      containers:
        - name: create
          image: shoal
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
