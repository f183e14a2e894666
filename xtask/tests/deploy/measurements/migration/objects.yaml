# An application with a monitor and the annotation.
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
apiVersion: v1
kind: Pod
metadata: {name: app, namespace: shop, labels: {app: app}, annotations: {prometheus.io/scrape: "true"}}
spec: {nodeName: external, containers: [{name: app, image: app, ports: [{containerPort: 8080}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: app, namespace: shop, labels: {app: app}}
# The pod has no Node object, so it would otherwise get no endpoint.
spec: {publishNotReadyAddresses: true, selector: {app: app}, ports: [{name: metrics, port: 8080}]}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: app, namespace: shop, labels: {release: stack}}
spec: {selector: {matchLabels: {app: app}}, endpoints: [{port: metrics}]}
---
apiVersion: monitoring.coreos.com/v1alpha1
kind: ScrapeConfig
metadata: {name: trusted, namespace: monitoring, labels: {release: stack}}
spec: {httpSDConfigs: [{url: "http://10.1.0.1:8080/targets"}]}
---
apiVersion: monitoring.coreos.com/v1alpha1
kind: ScrapeConfig
metadata: {name: untrusted, namespace: shop, labels: {release: stack}}
spec: {staticConfigs: [{targets: ["10.1.0.1:8082"]}]}
---
# The operator's Service for the kubelets. Sums grow if Varve scrapes it in addition to the nodes.
apiVersion: v1
kind: Service
metadata: {name: stack-kube-prometheus-stac-kubelet, namespace: kube-system, labels: {app.kubernetes.io/name: kubelet, k8s-app: kubelet}}
spec: {clusterIP: None, ports: [{name: https-metrics, port: 10250}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: kubelet, namespace: kube-system, labels: {kubernetes.io/service-name: stack-kube-prometheus-stac-kubelet}}
addressType: IPv4
ports: [{name: https-metrics, port: 10250}]
endpoints: [{addresses: [10.1.0.1]}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: archive}
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
