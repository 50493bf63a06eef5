image: ""
replicaCount: 3
# Version 9 added the component to the selector.
version: 12
# A root password and signed tokens.
auth: true
autoTLS: false
removeMemberOnContainerTermination: false
allowExternal: true
variables: {}
