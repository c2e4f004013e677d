# A three-node Quorate cluster. Set the image and create the Secret "quorate" first;
# see docs/operate/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: api, port: 7700, targetPort: api, appProtocol: https}
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-peers
  labels: {app.kubernetes.io/name: quorate}
spec:
  clusterIP: None
  # Pods must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: api, port: 7700, targetPort: api}
    - {name: peer, port: 7701, targetPort: peer}
    - {name: gossip, port: 7702, targetPort: gossip}
    - {name: gossip-udp, port: 7702, targetPort: gossip-udp, protocol: UDP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  serviceName: quorate-peers
  replicas: 3
  # One pod alone has no quorum, so OrderedReady would never start the second.
  podManagementPolicy: Parallel
  # A restarted pod gets this long to catch up before an update stops the next one.
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
  template:
    metadata:
      labels: {app.kubernetes.io/name: quorate}
    spec:
      automountServiceAccountToken: false
      # Service links are named QUORATE_*, like the variables that set flags.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90 # proxied calls get one minute to finish (--call-drain)
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: quorate}
      topologySpreadConstraints:
        # DoNotSchedule enforces the spread, but rejects Kubernetes nodes that have no zone label.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: quorate}
      containers:
        - name: quorate
          image: quorate:latest
          imagePullPolicy: IfNotPresent
          args:
            - start
            - --data-dir=/data
            - --node-id=$(POD_NAME)
            - --rejoin
            - --cluster-key=/etc/quorate/cluster.key
            - --first-token=/etc/quorate/first-token
            - --api=0.0.0.0
            - --peer=0.0.0.0
            - --gossip=0.0.0.0
            # Peers use IP addresses, so a restart does not wait for DNS caches.
            - --advertise=api=$(POD_NAME).quorate-peers.$(POD_NAMESPACE).svc,peer=$(POD_IP),gossip=$(POD_IP)
            # No new cluster forms until the three founders and every other pod have responded.
            - --join=quorate-0.quorate-peers.$(POD_NAMESPACE).svc,quorate-1.quorate-peers.$(POD_NAMESPACE).svc,quorate-2.quorate-peers.$(POD_NAMESPACE).svc,quorate-peers.$(POD_NAMESPACE).svc
            # Further names in the API's certificate.
            - --allow-host=quorate,quorate.$(POD_NAMESPACE),quorate.$(POD_NAMESPACE).svc,quorate.$(POD_NAMESPACE).svc.cluster.local,$(POD_NAME).quorate-peers,$(POD_NAME).quorate-peers.$(POD_NAMESPACE).svc.cluster.local
            - --log-format=json
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            # Kubernetes 1.35 and later copy this label from the pod's node. Without it, the zone is empty.
            - name: QUORATE_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            # Keep this equal to replicas: one surviving volume then prevents a second cluster.
            - name: QUORATE_BOOTSTRAP_EXPECT
              value: "3"
            # For `kubectl exec quorate-0 -- /quorate status`.
            - name: QUORATE_API
              value: unix:/data/admin.sock
          ports:
            - {name: api, containerPort: 7700}
            - {name: peer, containerPort: 7701}
            - {name: gossip, containerPort: 7702}
            - {name: gossip-udp, containerPort: 7702, protocol: UDP}
          # /healthz does not depend on other pods, so a lost quorum restarts nothing.
          startupProbe:
            httpGet: {path: /healthz, port: api, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: api, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: api, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            requests: {cpu: 500m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/quorate, readOnly: true}
      volumes:
        - name: secret
          secret:
            secretName: quorate
            defaultMode: 288 # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app.kubernetes.io/name: quorate}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
