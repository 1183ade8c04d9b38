# The additional values of deploy/kubernetes-tls, whose kustomization.yaml creates the Secrets.
tls: {enabled: true, layout: quorate, existingSecret: quorate-nodes, rootSecret: quorate-root}
auth: {enabled: true, existingSecret: quorate-nodes}
