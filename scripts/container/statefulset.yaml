# A ZEO server with a live backup, and a recovery if its volume is lost. Needs Kubernetes 1.29 or later. Set the image
# and the sizes of the volumes. See docs/containers.md.
apiVersion: v1
kind: Service
metadata:
  name: zeo
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: zeo}
  # A pod is not ready while its sidecar is down. Clients must reach ZEO then, too.
  publishNotReadyAddresses: true
  ports:
    - {name: zeo, port: 8100}
    - {name: status, port: 8001}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zeo
spec:
  serviceName: zeo
  # Never more: each replica would be another database.
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: zeo}
  template:
    metadata:
      labels: {app.kubernetes.io/name: zeo}
    spec:
      automountServiceAccountToken: false
      # The variables of Services, such as ZEO_PORT, would be taken for settings.
      enableServiceLinks: false
      # For ZEO, and then for the last increment.
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        runAsUser: 500
        runAsGroup: 500
        fsGroup: 500
        # Otherwise each start changes the mode of every blob.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}

      initContainers:
        - name: recover
          image: &image localhost/zodbrepl:latest
          imagePullPolicy: IfNotPresent
          args: [recover, --if-missing]
          env: &env
            # Identifies the writer of the repository, whatever the name of the pod.
            - {name: ZODBREPL_NODE_NAME, value: zeo}
            - {name: ZODBREPL_DATA, value: /data/filestorage/Data.fs}
            - {name: ZODBREPL_BLOBS, value: /data/blobstorage}
            - {name: ZODBREPL_REPOSITORY, value: /backup}
            # A copy on another host. It also needs the Secret zodbrepl-ssh.
            # - {name: ZODBREPL_TARGETS, value: "sftp://zodbship@bms2/increments"}
            - {name: ZODBREPL_FULL_EVERY, value: 7d}
            - {name: ZODBREPL_FULL_AT, value: "02:00-05:00"}
            - {name: ZODBREPL_PRUNE, value: "true"}
            - {name: ZODBREPL_KEEP_WITHIN, value: 14d}
            - {name: ZODBREPL_KEEP_MONTHLY, value: "6"}
            # Other pods get /healthz, /role and /metrics. The status page needs ZODBREPL_HTTP_USERS.
            - {name: ZODBREPL_HTTP, value: "0.0.0.0:8001"}
            - {name: TZ, value: UTC}
          volumeMounts: &mounts
            - {name: data, mountPath: /data}
            - {name: backup, mountPath: /backup}
            - {name: tmp, mountPath: /tmp}
            - {name: scratch, mountPath: /var/tmp}
            - {name: ssh, mountPath: /home/zodbrepl/.ssh, readOnly: true}
          securityContext: &security
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources: &resources
            requests: {cpu: 50m, memory: 128Mi}
          terminationMessagePolicy: FallbackToLogsOnError

        # A sidecar: it starts before ZEO and stops after it, so it saves the last commits.
        - name: backup
          restartPolicy: Always
          image: *image
          imagePullPolicy: IfNotPresent
          args: [run]
          env: *env
          volumeMounts: *mounts
          securityContext: *security
          resources: *resources
          terminationMessagePolicy: FallbackToLogsOnError
          ports:
            - {name: status, containerPort: 8001}
          # Not /healthz: a restart cures neither a full disk nor an unreachable target. With ZODBREPL_HTTP_USERS or
          # TLS, use tcpSocket.
          livenessProbe:
            httpGet: {path: /metrics, port: 8001}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 6

      containers:
        - name: zeo
          image: plone/plone-zeo:6.0.0
          ports:
            - {name: zeo, containerPort: 8100}
          volumeMounts:
            - {name: data, mountPath: /data}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          readinessProbe:
            tcpSocket: {port: 8100}
          # The start script of this image does not pass SIGTERM on, so ZEO would use up the whole grace period.
          lifecycle:
            preStop:
              exec:
                command: [sh, -c, 'read -r pid </app/var/zeo.pid; kill "$pid"']

      volumes:
        - name: tmp
          emptyDir: {}
        - name: ssh
          secret: {secretName: zodbrepl-ssh, optional: true, defaultMode: 0440}

  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
    # Give it a storageClassName whose disks do not fail together with those of the data.
    - metadata: {name: backup}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 50Gi}
    # For the weekly drill. In an emptyDir, its copy of the database could get the pod evicted.
    - metadata: {name: scratch}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
