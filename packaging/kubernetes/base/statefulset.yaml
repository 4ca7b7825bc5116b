apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: scribe-ledger
spec:
  serviceName: scribe-ledger-members
  # See publishNotReadyAddresses in services.yaml.
  podManagementPolicy: Parallel
  # With Parallel, a rolling update stops a pod even while a lower one is not ready, which costs the majority.
  # docs/packages.md has a loop that restarts the pods safely.
  updateStrategy:
    type: OnDelete
    # Removes the default that the API server has added to an existing StatefulSet, which it refuses beside OnDelete.
    rollingUpdate: null
  template:
    spec:
      # Longer than limits.shutdown_timeout, so that a node can hand leadership over and finish what it has begun.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # A machine that fails takes one of three nodes with it.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # With fewer machines, a pod waits instead of sharing one. For a trial on a single machine, remove this line.
          minDomains: 3
          # Otherwise a control-plane machine counts as empty, and no other machine may get a second pod.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: scribe-ledger
          # Pods that replace the old ones get this label, and are spread without regard to the old ones.
          matchLabelKeys: [generation]
      containers:
        - name: scribe-node
          image: scribe-ledger
          args: [--config, /etc/scribe/scribe.toml]
          env:
            # scribe-ledger-0 is node 1.
            - name: SCRIBE_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SCRIBE_NETWORK_ADVERTISE_RAFT_ADDR
              value: $(SCRIBE_NODE_ID).scribe-ledger-members:9001
          envFrom:
            - secretRef:
                name: scribe-ledger
          ports:
            - name: http
              containerPort: 8001
            - name: raft
              containerPort: 9001
          # For a moment clients are still sent to a pod that is about to stop.
          lifecycle:
            preStop:
              sleep:
                seconds: 5
          # A node answers both while it starts, however long that takes.
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            requests:
              cpu: 500m
              memory: 2Gi
            limits:
              memory: 3Gi
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /etc/scribe
      volumes:
        - name: config
          configMap:
            name: scribe-ledger
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
