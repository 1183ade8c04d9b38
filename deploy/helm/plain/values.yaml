# The values of deploy/kubernetes. Running clusters depend on the port and on the token, which is a node's default.
fullnameOverride: quorate
clusterToken: quorate
# The manifests do not know their namespace.
clusterDomain: ""
service: {port: 8080}
# deploy/kubernetes-tls has authentication.
auth: {allowAnonymous: true}
backup: {enabled: true}
