// The names of the commonest fields of Kubernetes' objects. A field that is not listed is shown by its number.
//
// An entry is `NUMBER=name:Type[]`, with the number from Kubernetes' generated.proto, where it never changes. The type
// is a message of this table, or: string (the default), int, bool, Time, Quantity, IntOrString, json, `map` of strings,
// `quantities` (a map of them), or `any` to guess. `[]` marks a list.

const METADATA = '1=metadata:ObjectMeta';
const workload = kind => `${METADATA} 2=spec:${kind}Spec 3=status:${kind}Status`;

const MESSAGES = {
  Object: METADATA,
  ObjectMeta: `1=name 2=generateName 3=namespace 4=selfLink 5=uid 6=resourceVersion 7=generation:int
    8=creationTimestamp:Time 9=deletionTimestamp:Time 10=deletionGracePeriodSeconds:int 11=labels:map
    12=annotations:map 13=ownerReferences:OwnerReference[] 14=finalizers[] 17=managedFields:ManagedFieldsEntry[]`,
  OwnerReference: '1=kind 3=name 4=uid 5=apiVersion 6=controller:bool 7=blockOwnerDeletion:bool',
  ManagedFieldsEntry: '1=manager 2=operation 3=apiVersion 4=time:Time 6=fieldsType 7=fieldsV1:json 8=subresource',
  LabelSelector: '1=matchLabels:map 2=matchExpressions:LabelSelectorRequirement[]',
  LabelSelectorRequirement: '1=key 2=operator 3=values[]',
  ObjectReference: '1=kind 2=namespace 3=name 4=uid 5=apiVersion 6=resourceVersion 7=fieldPath',

  Pod: workload('Pod'),
  PodTemplateSpec: `${METADATA} 2=spec:PodSpec`,
  PodSpec: `1=volumes:Volume[] 2=containers:Container[] 3=restartPolicy 4=terminationGracePeriodSeconds:int
    5=activeDeadlineSeconds:int 6=dnsPolicy 7=nodeSelector:map 8=serviceAccountName 9=serviceAccount 10=nodeName
    11=hostNetwork:bool 12=hostPID:bool 13=hostIPC:bool 14=securityContext:any 15=imagePullSecrets:any[] 16=hostname
    17=subdomain 18=affinity:any 19=schedulerName 20=initContainers:Container[] 21=automountServiceAccountToken:bool
    22=tolerations:Toleration[] 24=priorityClassName 25=priority:int 30=enableServiceLinks:bool 31=preemptionPolicy`,
  Container: `1=name 2=image 3=command[] 4=args[] 5=workingDir 6=ports:ContainerPort[] 7=env:EnvVar[]
    8=resources:ResourceRequirements 9=volumeMounts:VolumeMount[] 10=livenessProbe:any 11=readinessProbe:any
    12=lifecycle:any 13=terminationMessagePath 14=imagePullPolicy 15=securityContext:any 16=stdin:bool
    17=stdinOnce:bool 18=tty:bool 19=envFrom:any[] 20=terminationMessagePolicy 22=startupProbe:any`,
  ContainerPort: '1=name 2=hostPort:int 3=containerPort:int 4=protocol 5=hostIP',
  EnvVar: '1=name 2=value 3=valueFrom:any',
  ResourceRequirements: '1=limits:quantities 2=requests:quantities',
  Volume: '1=name 2=volumeSource:any',
  VolumeMount: '1=name 2=readOnly:bool 3=mountPath 4=subPath',
  Toleration: '1=key 2=operator 3=value 4=effect 5=tolerationSeconds:int',
  PodStatus: `1=phase 2=conditions:PodCondition[] 3=message 4=reason 5=hostIP 6=podIP 7=startTime:Time
    8=containerStatuses:ContainerStatus[] 9=qosClass 10=initContainerStatuses:ContainerStatus[] 12=podIPs:any[]
    16=hostIPs:any[] 17=observedGeneration:int`,
  PodCondition: `1=type 2=status 3=lastProbeTime:Time 4=lastTransitionTime:Time 5=reason 6=message
    7=observedGeneration:int`,
  ContainerStatus: `1=name 2=state:ContainerState 3=lastState:ContainerState 4=ready:bool 5=restartCount:int 6=image
    7=imageID 8=containerID 9=started:bool`,
  ContainerState: `1=waiting:ContainerStateWaiting 2=running:ContainerStateRunning
    3=terminated:ContainerStateTerminated`,
  ContainerStateWaiting: '1=reason 2=message',
  ContainerStateRunning: '1=startedAt:Time',
  ContainerStateTerminated: '1=exitCode:int 2=signal:int 3=reason 4=message 5=startedAt:Time 6=finishedAt:Time',

  ConfigMap: `${METADATA} 2=data:map 3=binaryData:map 4=immutable:bool`,
  Secret: `${METADATA} 2=data:map 3=type 5=immutable:bool`,
  ServiceAccount: `${METADATA} 2=secrets:ObjectReference[] 4=automountServiceAccountToken:bool`,
  Service: workload('Service'),
  ServiceSpec: `1=ports:ServicePort[] 2=selector:map 3=clusterIP 4=type 5=externalIPs[] 7=sessionAffinity
    10=externalName 11=externalTrafficPolicy 12=healthCheckNodePort:int 13=publishNotReadyAddresses:bool
    17=ipFamilyPolicy 18=clusterIPs[] 19=ipFamilies[] 22=internalTrafficPolicy`,
  ServicePort: '1=name 2=protocol 3=port:int 4=targetPort:IntOrString 5=nodePort:int',
  Namespace: workload('Namespace'),
  NamespaceSpec: '1=finalizers[]',
  NamespaceStatus: '1=phase 2=conditions:any[]',
  Node: workload('Node'),
  NodeSpec: '1=podCIDR 3=providerID 4=unschedulable:bool 5=taints:Taint[] 7=podCIDRs[]',
  Taint: '1=key 2=value 3=effect 4=timeAdded:Time',
  NodeStatus: `1=capacity:quantities 2=allocatable:quantities 3=phase 4=conditions:NodeCondition[]
    5=addresses:NodeAddress[] 6=daemonEndpoints:any 7=nodeInfo:NodeSystemInfo 8=images:any[]`,
  NodeCondition: '1=type 2=status 3=lastHeartbeatTime:Time 4=lastTransitionTime:Time 5=reason 6=message',
  NodeAddress: '1=type 2=address',
  NodeSystemInfo: `1=machineID 2=systemUUID 3=bootID 4=kernelVersion 5=osImage 6=containerRuntimeVersion
    7=kubeletVersion 8=kubeProxyVersion 9=operatingSystem 10=architecture`,
  Event: `${METADATA} 2=involvedObject:ObjectReference 3=reason 4=message 5=source:EventSource 6=firstTimestamp:Time
    7=lastTimestamp:Time 8=count:int 9=type 10=eventTime:Time 12=action 14=reportingComponent 15=reportingInstance`,
  EventSource: '1=component 2=host',

  Deployment: workload('Deployment'),
  DeploymentSpec: `1=replicas:int 2=selector:LabelSelector 3=template:PodTemplateSpec 4=strategy:DeploymentStrategy
    5=minReadySeconds:int 6=revisionHistoryLimit:int 7=paused:bool 9=progressDeadlineSeconds:int`,
  DeploymentStrategy: '1=type 2=rollingUpdate:RollingUpdateDeployment',
  RollingUpdateDeployment: '1=maxUnavailable:IntOrString 2=maxSurge:IntOrString',
  DeploymentStatus: `1=observedGeneration:int 2=replicas:int 3=updatedReplicas:int 4=availableReplicas:int
    5=unavailableReplicas:int 6=conditions:DeploymentCondition[] 7=readyReplicas:int`,
  DeploymentCondition: '1=type 2=status 4=reason 5=message 6=lastUpdateTime:Time 7=lastTransitionTime:Time',
  ReplicaSet: workload('ReplicaSet'),
  ReplicaSetSpec: '1=replicas:int 2=selector:LabelSelector 3=template:PodTemplateSpec 4=minReadySeconds:int',
  ReplicaSetStatus: `1=replicas:int 2=fullyLabeledReplicas:int 3=observedGeneration:int 4=readyReplicas:int
    5=availableReplicas:int`,
  StatefulSet: workload('StatefulSet'),
  StatefulSetSpec: `1=replicas:int 2=selector:LabelSelector 3=template:PodTemplateSpec 4=volumeClaimTemplates:Object[]
    5=serviceName 6=podManagementPolicy 7=updateStrategy:any 8=revisionHistoryLimit:int 9=minReadySeconds:int`,
  DaemonSet: workload('DaemonSet'),
  DaemonSetSpec: `1=selector:LabelSelector 2=template:PodTemplateSpec 3=updateStrategy:any 4=minReadySeconds:int
    6=revisionHistoryLimit:int`,

  Lease: `${METADATA} 2=spec:LeaseSpec`,
  LeaseSpec: '1=holderIdentity 2=leaseDurationSeconds:int 3=acquireTime:Time 4=renewTime:Time 5=leaseTransitions:int',
  Role: `${METADATA} 2=rules:PolicyRule[]`,
  ClusterRole: `${METADATA} 2=rules:PolicyRule[] 3=aggregationRule:any`,
  PolicyRule: '1=verbs[] 2=apiGroups[] 3=resources[] 4=resourceNames[] 5=nonResourceURLs[]',
  RoleBinding: `${METADATA} 2=subjects:Subject[] 3=roleRef:RoleRef`,
  ClusterRoleBinding: `${METADATA} 2=subjects:Subject[] 3=roleRef:RoleRef`,
  Subject: '1=kind 2=apiGroup 3=name 4=namespace',
  RoleRef: '1=apiGroup 2=kind 3=name',
};

/** Another version of a kind may number its fields differently. */
const KINDS = new Map(Object.entries({
  v1: ['Pod', 'ConfigMap', 'Secret', 'ServiceAccount', 'Service', 'Namespace', 'Node', 'Event'],
  'apps/v1': ['Deployment', 'ReplicaSet', 'StatefulSet', 'DaemonSet'],
  'coordination.k8s.io/v1': ['Lease'],
  'rbac.authorization.k8s.io/v1': ['Role', 'ClusterRole', 'RoleBinding', 'ClusterRoleBinding'],
}));

/** For each message, its fields `{name, type, isList}` by number. */
export const FIELDS = new Map(Object.entries(MESSAGES).map(([message, text]) => {
  const entries = [...text.matchAll(/(\d+)=(\w+)(?::(\w+))?(\[\])?/g)];
  const field = ([, number, name, type = 'string', list]) => [Number(number), { name, type, isList: Boolean(list) }];
  return [message, new Map(entries.map(field))];
}));

/** The message of an object. Every kind begins with its metadata. */
export const messageOf = (apiVersion, kind) => (KINDS.get(apiVersion)?.includes(kind) ? kind : 'Object');
