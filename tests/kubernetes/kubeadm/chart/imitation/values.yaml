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
# The Secret of the client port, the key of its CA, and whether a certificate names its user.
client: {secret: "", caFilename: "", enableAuthentication: false}
# "auto" leaves the user to OpenShift, as later versions do. "always" names it, as version 8 does.
# "never" leaves it to the image, as APISIX does.
nameUser: auto
user: 1001
existingConfigmap: ""
# Further fields of the pod and of its container.
pod: {}
container: {}
