# Three hosts of the program `bank`, with PostgreSQL as their only dependency. See POSTGRES.md.
# Needs the image, and the Secret `bank` with the keys `password` and `ca.pem`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: bank
spec:
  replicas: 3
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: bank}
  template:
    metadata:
      labels: {app: bank}
    spec:
      terminationGracePeriodSeconds: 60
      containers:
        - name: bank
          image: bank:1
          env:
            - {name: TEPUI_STORE, value: "postgres://bank@db/shop?sslrootcert=/secret/ca.pem"}
            - {name: TEPUI_STORE_PASSWORD_FILE, value: "/secret/password"}
            - {name: LIBPROCESS_PORT, value: "5050"}
            - {name: LIBPROCESS_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          ports:
            - {name: hosts, containerPort: 5050}
            - {name: http, containerPort: 8000}
          # The first host of a new version reads all entities before its port opens. This allows an hour.
          startupProbe: {httpGet: {path: /health, port: http}, periodSeconds: 2, failureThreshold: 1800}
          readinessProbe: {httpGet: {path: /health, port: http}, periodSeconds: 2, timeoutSeconds: 5}
          livenessProbe: {httpGet: {path: /health, port: http}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          resources:
            requests: {cpu: 250m}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - {name: secret, secret: {secretName: bank}}
---
apiVersion: v1
kind: Service
metadata:
  name: bank
spec:
  selector: {app: bank}
  ports:
    - {port: 8000, targetPort: http}
