# Written by tools/generate-crd.ts from operator/api; make generate writes it again.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: brokerclusters.agenthub.io
  labels:
    app.kubernetes.io/part-of: agenthub
spec:
  group: agenthub.io
  scope: Namespaced
  names:
    kind: BrokerCluster
    listKind: BrokerClusterList
    plural: brokerclusters
    singular: brokercluster
    shortNames:
      - bc
    categories:
      - agenthub
  versions:
    - name: v1alpha1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          description: A self-scaling, self-healing cluster of AgentHub brokers, with the NATS servers that store its tasks.
          required:
            - spec
          properties:
            apiVersion:
              type: string
              description: Always agenthub.io/v1alpha1.
            kind:
              type: string
              description: Always BrokerCluster.
            metadata:
              type: object
            spec:
              type: object
              properties:
                image:
                  description: "Image of the brokers. Default: the operator's image when the cluster was created. The cluster keeps that image, so upgrading the operator restarts no broker."
                  type: string
                  minLength: 1
                  maxLength: 512
                imagePullPolicy:
                  default: IfNotPresent
                  description: Image pull policy.
                  type: string
                  enum:
                    - Always
                    - IfNotPresent
                    - Never
                imagePullSecrets:
                  default: []
                  description: "Secrets for pulling images. Empty: Secrets with the names of the operator's pull Secrets."
                  maxItems: 16
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 253
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    description: Name of a Secret.
                replicas:
                  default: 2
                  description: Number of brokers in the default pool; `kubectl scale` sets it. With autoscaling.mode Auto it is only the initial number, within minReplicas and maxReplicas.
                  type: integer
                  minimum: 0
                  maximum: 256
                  format: int32
                shards:
                  default: 16
                  description: "Number of shards in each pool, which is also the maximum number of brokers that a pool can use. Immutable: to grow, add a pool with more shards."
                  x-kubernetes-validations:
                    - rule: self == oldSelf
                      message: "can't be changed: the layout of the log depends on the shards; to grow without downtime, add a pool with more shards and the rules [{agents: '*'}, {taskTypes: '*'}] to spec.pools, and the tasks move there"
                  type: integer
                  minimum: 1
                  maximum: 1024
                  format: int32
                pools:
                  default:
                    - name: default
                      rules: []
                      minReplicas: 2
                      maxReplicas: 10
                      natsTags: []
                      payloads: shared
                      workers: 1
                      resources:
                        requests:
                          cpu: 500m
                          memory: 1Gi
                        limits:
                          memory: 1Gi
                      topology:
                        spread:
                          - topology.kubernetes.io/zone
                          - kubernetes.io/hostname
                        strict: false
                        nodeSelector: {}
                        tolerations: []
                  description: Groups of brokers. Most clusters need only one.
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                  minItems: 1
                  maxItems: 16
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 20
                        pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                        description: Name of the pool. Its pods are named `<cluster>-<pool>-<number>`.
                      rules:
                        default: []
                        description: "Placement rules for the mailboxes of this pool. The first matching rule applies, in the order of pools and rules. The default pool takes all other mailboxes: it is the pool called `default`, or the pool without rules."
                        maxItems: 256
                        type: array
                        items:
                          type: object
                          properties:
                            agents:
                              description: "A glob for agent ids, including the region: `billing-*`."
                              type: string
                              minLength: 1
                              maxLength: 256
                            range:
                              description: Agents `<prefix><number>`, such as `agents_1` to `agents_1000`, without leading zeros.
                              x-kubernetes-validations:
                                - rule: self.first <= self.last
                                  message: first must not be greater than last
                                - rule: "!self.prefix.matches('[0-9]$')"
                                  message: "prefix must not end with a digit: the number starts after it"
                              type: object
                              properties:
                                prefix:
                                  type: string
                                  maxLength: 256
                                  description: Prefix of the ids, such as `agents_`. It can't end with a digit.
                                first:
                                  type: integer
                                  minimum: 0
                                  description: The first number.
                                  format: int64
                                last:
                                  type: integer
                                  minimum: 0
                                  description: The last number.
                                  format: int64
                              required:
                                - prefix
                                - first
                                - last
                            region:
                              description: Agents whose id ends with `@<region>`.
                              type: string
                              minLength: 1
                              maxLength: 256
                              pattern: ^[^@]+$
                            taskTypes:
                              description: "A glob for task types: `ocr-*`."
                              type: string
                              minLength: 1
                              maxLength: 256
                            spread:
                              description: "Number of partitions of each matching task type, so that a busy type can use several brokers. `auto`: one for each shard of the pool. There is no ordering across partitions."
                              x-kubernetes-int-or-string: true
                              pattern: ^auto$
                              minimum: 1
                              maximum: 256
                          description: "A rule for mailboxes: exactly one of agents, range, region and taskTypes."
                          x-kubernetes-validations:
                            - rule: "[has(self.agents), has(self.range), has(self.taskTypes), has(self.region)].filter(m, m).size() == 1"
                              message: give exactly one of agents, range, region and taskTypes; make one rule for each
                            - rule: "!has(self.spread) || has(self.taskTypes)"
                              message: "spread is for rules with taskTypes only: an agent has one mailbox"
                              fieldPath: .spread
                      replicas:
                        description: "Brokers of this pool, unless autoscaling decides. For the default pool, set `spec.replicas` instead. Default: minReplicas."
                        type: integer
                        minimum: 0
                        maximum: 256
                        format: int32
                      minReplicas:
                        default: 2
                        description: Minimum number of brokers with autoscaling.
                        type: integer
                        minimum: 1
                        maximum: 256
                        format: int32
                      maxReplicas:
                        default: 10
                        description: Maximum number of brokers with autoscaling.
                        type: integer
                        minimum: 1
                        maximum: 256
                        format: int32
                      shards:
                        description: "Shards of this pool. Default: `spec.shards`. Can't be changed once the pool exists."
                        type: integer
                        minimum: 1
                        maximum: 1024
                        format: int32
                      natsTags:
                        default: []
                        description: Only NATS servers with all of these `server_tags` store the shards and blobs of this pool. Needs `nats.external`.
                        maxItems: 16
                        type: array
                        items:
                          type: string
                          maxLength: 128
                          pattern: ^[\w.:/=-]+$
                      payloads:
                        default: shared
                        description: "`confined` keeps the payloads, results, output, steps and error texts of this pool out of the history and out of other pools."
                        type: string
                        enum:
                          - shared
                          - confined
                      workers:
                        default: 1
                        description: Broker processes in each pod, to use as many cores. Replicas times this number must not exceed the shards. Scaling targets for tasks and agents are per broker process. Raise requests and limits accordingly.
                        type: integer
                        minimum: 1
                        maximum: 16
                        format: int32
                      resources:
                        default:
                          requests:
                            cpu: 500m
                            memory: 1Gi
                          limits:
                            memory: 1Gi
                        description: Requests and limits of the container. A broker uses little more than one core, and refuses publishes above 70 % of its memory limit. If only other resources are set, the default memory stays.
                        type: object
                        properties:
                          requests:
                            description: "Reserved resources: cpu, memory, and extended ones."
                            type: object
                            additionalProperties:
                              description: An amount.
                              x-kubernetes-int-or-string: true
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          limits:
                            description: Resource limits. A CPU limit increases latency, and is rarely useful.
                            type: object
                            additionalProperties:
                              description: An amount.
                              x-kubernetes-int-or-string: true
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      topology:
                        default:
                          spread:
                            - topology.kubernetes.io/zone
                            - kubernetes.io/hostname
                          strict: false
                          nodeSelector: {}
                          tolerations: []
                        description: Scheduling constraints of the pods.
                        type: object
                        properties:
                          spread:
                            default:
                              - topology.kubernetes.io/zone
                              - kubernetes.io/hostname
                            description: Node labels (topology keys) over which pods are spread evenly.
                            maxItems: 8
                            type: array
                            items:
                              type: string
                              minLength: 1
                              maxLength: 316
                          strict:
                            default: false
                            description: Whether a pod stays pending if it can only be scheduled unevenly.
                            type: boolean
                          nodeSelector:
                            default: {}
                            description: Labels that nodes must have.
                            type: object
                            additionalProperties:
                              type: string
                              maxLength: 4096
                          tolerations:
                            default: []
                            description: Tolerated taints of nodes.
                            maxItems: 64
                            type: array
                            items:
                              type: object
                              description: A toleration.
                              x-kubernetes-preserve-unknown-fields: true
                          affinity:
                            type: object
                            description: Affinity, as in a pod.
                            x-kubernetes-preserve-unknown-fields: true
                          priorityClassName:
                            description: Priority class of the pods.
                            type: string
                            maxLength: 253
                      podTemplate:
                        type: object
                        description: Merged into the pod template of this pool, after `spec.podTemplate` and by the same rules.
                        x-kubernetes-preserve-unknown-fields: true
                    required:
                      - name
                    description: A group of brokers with its own shards, replicas and nodes.
                    x-kubernetes-validations:
                      - rule: self.minReplicas <= self.maxReplicas
                        message: minReplicas must not be greater than maxReplicas
                        fieldPath: .minReplicas
                      - rule: "!has(self.replicas) || !(self.name == 'default' || self.rules.size() == 0)"
                        message: the number of brokers of the default pool is spec.replicas; set that
                        fieldPath: .replicas
                      - rule: self.name != 'nats'
                        message: "a pool can't be called nats: the cluster's NATS servers use that name; choose another name"
                        fieldPath: .name
                      - rule: has(self.shards) == has(oldSelf.shards) && (!has(self.shards) || self.shards == oldSelf.shards)
                        message: "shards of a pool can't be changed: the layout of its log depends on them; add a pool with more shards and move the rules there, and the tasks follow without downtime"
                        fieldPath: .shards
                durability:
                  default:
                    replicas: 3
                    storage: file
                    maxBytesPerShard: 0
                  description: Durability of acknowledged tasks.
                  type: object
                  properties:
                    replicas:
                      default: 3
                      description: Copies of each record on different NATS servers. With 3, the loss of a server loses nothing; with 1, the loss of its volume loses everything. Can be raised later, up to the number of servers, but not lowered once it is in effect.
                      x-kubernetes-validations:
                        - rule: self in [1, 3, 5]
                          message: "must be 1, 3 or 5: an even number survives no more failures"
                      type: integer
                      minimum: 1
                      maximum: 5
                      format: int32
                    storage:
                      default: file
                      description: Where NATS stores the records. Managed servers use up to 85 % of their volume, or 40 % of their memory limit.
                      x-kubernetes-validations:
                        - rule: self == oldSelf
                          message: "can't be changed: the streams already exist; create a new cluster"
                      type: string
                      enum:
                        - file
                        - memory
                    sync:
                      description: "When NATS calls fsync: before each acknowledgement, or every second. `interval` is faster, but a power failure loses acknowledged tasks; see `status.survives`. Default for managed servers: `always`. With `nats.external` it is required, and must match those servers."
                      type: string
                      enum:
                        - interval
                        - always
                    maxBytesPerShard:
                      default: 0
                      description: "Maximum size of the log of a shard. 0: only the limits of NATS apply. Can be changed later."
                      x-kubernetes-int-or-string: true
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                nats:
                  default:
                    managed:
                      servers: 3
                      volume:
                        size: 10Gi
                        storageClassName: ""
                        onDelete: Retain
                      resources:
                        requests:
                          cpu: 500m
                          memory: 1Gi
                        limits:
                          memory: 2Gi
                      topology:
                        spread:
                          - topology.kubernetes.io/zone
                          - kubernetes.io/hostname
                        strict: false
                        nodeSelector: {}
                        tolerations: []
                  description: "Where tasks are stored: NATS with JetStream, managed by the operator or external."
                  x-kubernetes-validations:
                    - rule: has(self.managed) != has(self.external)
                      message: choose one of nats.managed and nats.external
                    - rule: has(self.managed) == has(oldSelf.managed)
                      message: the log can't be moved to other servers by changing this; create a new BrokerCluster and move agents there
                  type: object
                  properties:
                    managed:
                      description: NATS servers that the operator runs for this cluster.
                      x-kubernetes-validations:
                        - rule: has(self.tls) == has(oldSelf.tls)
                          message: "can't be changed: servers with and without TLS can't form one cluster; create a new BrokerCluster"
                          fieldPath: .tls
                      type: object
                      properties:
                        image:
                          description: "Image of NATS 2.12 or later. Default: the operator's default NATS image when the cluster was created."
                          type: string
                          minLength: 1
                          maxLength: 512
                        servers:
                          default: 3
                          description: "NATS servers: 1, 3 or 5. Can't be changed."
                          x-kubernetes-validations:
                            - rule: self in [1, 3, 5]
                              message: "must be 1, 3 or 5: an even number survives no more failures"
                            - rule: self == oldSelf
                              message: "can't be changed: a NATS cluster can't be resized in place; create a new BrokerCluster, and move the tasks there as described in docs/operating/migrating.md"
                          type: integer
                          minimum: 1
                          maximum: 5
                          format: int32
                        volume:
                          default:
                            size: 10Gi
                            storageClassName: ""
                            onDelete: Retain
                          description: Volume of each server.
                          type: object
                          properties:
                            size:
                              default: 10Gi
                              description: Size of the volume of each server. Can be raised later if the storage class allows it, and lowered again until the volumes have grown.
                              x-kubernetes-int-or-string: true
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                            storageClassName:
                              default: ""
                              description: "Storage class. Default: the default storage class of Kubernetes."
                              x-kubernetes-validations:
                                - rule: self == oldSelf
                                  message: "can't be changed: the volumes exist"
                              type: string
                              maxLength: 253
                            onDelete:
                              default: Retain
                              description: What happens to the volumes, and all tasks in them, when the BrokerCluster is deleted.
                              type: string
                              enum:
                                - Retain
                                - Delete
                        tls:
                          description: Encrypts connections to and between the servers. When the certificate is renewed, the servers are replaced one at a time. Can't be added or removed later.
                          type: object
                          properties:
                            secretName:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: Secret with the keys tls.crt, tls.key and ca.crt, as cert-manager creates it. The certificate must name `*.<cluster>-nats-peers.<namespace>.svc`, and be valid for servers and clients.
                          required:
                            - secretName
                        resources:
                          default:
                            requests:
                              cpu: 500m
                              memory: 1Gi
                            limits:
                              memory: 2Gi
                          description: Requests and limits of the NATS container. If only other resources are set, the default memory stays.
                          type: object
                          properties:
                            requests:
                              description: "Reserved resources: cpu, memory, and extended ones."
                              type: object
                              additionalProperties:
                                description: An amount.
                                x-kubernetes-int-or-string: true
                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                            limits:
                              description: Resource limits. A CPU limit increases latency, and is rarely useful.
                              type: object
                              additionalProperties:
                                description: An amount.
                                x-kubernetes-int-or-string: true
                                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                        topology:
                          default:
                            spread:
                              - topology.kubernetes.io/zone
                              - kubernetes.io/hostname
                            strict: false
                            nodeSelector: {}
                            tolerations: []
                          description: Scheduling constraints of the pods.
                          type: object
                          properties:
                            spread:
                              default:
                                - topology.kubernetes.io/zone
                                - kubernetes.io/hostname
                              description: Node labels (topology keys) over which pods are spread evenly.
                              maxItems: 8
                              type: array
                              items:
                                type: string
                                minLength: 1
                                maxLength: 316
                            strict:
                              default: false
                              description: Whether a pod stays pending if it can only be scheduled unevenly.
                              type: boolean
                            nodeSelector:
                              default: {}
                              description: Labels that nodes must have.
                              type: object
                              additionalProperties:
                                type: string
                                maxLength: 4096
                            tolerations:
                              default: []
                              description: Tolerated taints of nodes.
                              maxItems: 64
                              type: array
                              items:
                                type: object
                                description: A toleration.
                                x-kubernetes-preserve-unknown-fields: true
                            affinity:
                              type: object
                              description: Affinity, as in a pod.
                              x-kubernetes-preserve-unknown-fields: true
                            priorityClassName:
                              description: Priority class of the pods.
                              type: string
                              maxLength: 253
                        podTemplate:
                          type: object
                          description: Merged into the pod template of the NATS servers, by the rules of `spec.podTemplate`.
                          x-kubernetes-preserve-unknown-fields: true
                    external:
                      description: Existing NATS servers. No other client may modify the streams of this cluster.
                      x-kubernetes-validations:
                        - rule: "[has(self.credentials), has(self.nkey), has(self.token), has(self.userPassword)].filter(c, c).size() <= 1"
                          message: give at most one of credentials, nkey, token and userPassword
                      type: object
                      properties:
                        servers:
                          minItems: 1
                          maxItems: 32
                          type: array
                          items:
                            type: string
                            minLength: 1
                            maxLength: 512
                          description: NATS servers with JetStream, `host:port` each. One reachable server is enough.
                        streamPrefix:
                          default: ""
                          description: "Prefix of all streams. Default: `<namespace>_<name>` of the cluster, shortened if necessary."
                          x-kubernetes-validations:
                            - rule: self == oldSelf
                              message: "can't be changed: another prefix would select another, empty log"
                          type: string
                          maxLength: 32
                          pattern: ^[\w-]*$
                        credentials:
                          type: object
                          properties:
                            secretName:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: Name of the Secret, in the namespace of the cluster.
                            key:
                              default: user.creds
                              description: Key within the Secret.
                              type: string
                              minLength: 1
                              maxLength: 253
                          required:
                            - secretName
                          description: User credentials, as `nsc` writes them.
                        nkey:
                          type: object
                          properties:
                            secretName:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: Name of the Secret, in the namespace of the cluster.
                            key:
                              default: seed
                              description: Key within the Secret.
                              type: string
                              minLength: 1
                              maxLength: 253
                          required:
                            - secretName
                          description: Seed of an nkey.
                        token:
                          type: object
                          properties:
                            secretName:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: Name of the Secret, in the namespace of the cluster.
                            key:
                              default: token
                              description: Key within the Secret.
                              type: string
                              minLength: 1
                              maxLength: 253
                          required:
                            - secretName
                          description: Token, if the servers need one.
                        userPassword:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: Secret with the keys username and password (kubernetes.io/basic-auth).
                        tls:
                          description: Encrypts the connection to NATS. Can be empty if the certificates are signed by a public CA.
                          type: object
                          properties:
                            ca:
                              type: object
                              properties:
                                secretName:
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                  description: Name of the Secret, in the namespace of the cluster.
                                key:
                                  default: ca.crt
                                  description: Key within the Secret.
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                              required:
                                - secretName
                              description: CAs that sign the certificates of the servers.
                            certificate:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: "Secret with the keys tls.crt and tls.key: the certificate of the brokers."
                            handshakeFirst:
                              description: Whether the servers expect the TLS handshake before they send INFO (`handshake_first` in their configuration).
                              type: boolean
                      required:
                        - servers
                autoscaling:
                  default:
                    mode: Auto
                    targets:
                      tasksPerSecond: 50000
                      agents: 10000
                      cpuPercent: 70
                      memoryPercent: 80
                    tolerancePercent: 10
                    intervalSeconds: 15
                    scaleUp:
                      stabilizationWindowSeconds: 0
                      selectPolicy: Max
                      policies:
                        - type: Percent
                          value: 100
                          periodSeconds: 15
                        - type: Pods
                          value: 4
                          periodSeconds: 15
                    scaleDown:
                      stabilizationWindowSeconds: 300
                      selectPolicy: Max
                      policies:
                        - type: Pods
                          value: 1
                          periodSeconds: 60
                  description: Scales the number of brokers with the load.
                  x-kubernetes-validations:
                    - rule: self.mode == 'Manual' || self.targets.tasksPerSecond + self.targets.agents + self.targets.cpuPercent + self.targets.memoryPercent > 0
                      message: give at least one target that is not 0, or set mode to Manual
                  type: object
                  properties:
                    mode:
                      default: Auto
                      description: "Auto: the operator sets the number of brokers. Recommend: it only writes its recommendation to the status. Manual: you set replicas, or use `kubectl scale`."
                      type: string
                      enum:
                        - Auto
                        - Recommend
                        - Manual
                    targets:
                      default:
                        tasksPerSecond: 50000
                        agents: 10000
                        cpuPercent: 70
                        memoryPercent: 80
                      description: Desired load of each broker. The target that needs the most brokers decides.
                      type: object
                      properties:
                        tasksPerSecond:
                          default: 50000
                          description: "Tasks per second of the busiest broker. A result that returns to a requester counts as another task. 0: ignored."
                          type: integer
                          minimum: 0
                          maximum: 10000000
                          format: int32
                        agents:
                          default: 10000
                          description: "Connected agents per broker. Whatever the number, the pool also keeps room for the connections of a failed broker. 0: both are ignored."
                          type: integer
                          minimum: 0
                          maximum: 10000000
                          format: int32
                        cpuPercent:
                          default: 70
                          description: "CPU per broker, in percent of its request, or of one core if it has none. A higher target still adds brokers at 90 % of the CPU limit, or of one core for each process. What every broker uses without load adds none. 0: ignored."
                          type: integer
                          minimum: 0
                          maximum: 1000
                          format: int32
                        memoryPercent:
                          default: 80
                          description: "Memory per broker, in percent of the limit above which it refuses publishes. What every broker uses without load adds no brokers. 0: ignored."
                          type: integer
                          minimum: 0
                          maximum: 100
                          format: int32
                    tolerancePercent:
                      default: 10
                      description: Deviation from a target that is tolerated before scaling.
                      type: integer
                      minimum: 0
                      maximum: 50
                      format: int32
                    intervalSeconds:
                      default: 15
                      description: Interval at which the load and the health of the brokers are polled, in every mode. In seconds.
                      type: integer
                      minimum: 5
                      maximum: 300
                      format: int32
                    scaleUp:
                      default:
                        stabilizationWindowSeconds: 0
                        selectPolicy: Max
                        policies:
                          - type: Percent
                            value: 100
                            periodSeconds: 15
                          - type: Pods
                            value: 4
                            periodSeconds: 15
                      description: How fast brokers are added.
                      type: object
                      properties:
                        stabilizationWindowSeconds:
                          default: 0
                          description: The lowest recommendation within this window applies. In seconds.
                          type: integer
                          minimum: 0
                          maximum: 3600
                          format: int32
                        selectPolicy:
                          default: Max
                          description: "Which policy applies. Max: the one that allows the largest change. Min: the smallest. Disabled: no scaling in this direction."
                          type: string
                          enum:
                            - Max
                            - Min
                            - Disabled
                        policies:
                          default:
                            - type: Percent
                              value: 100
                              periodSeconds: 15
                            - type: Pods
                              value: 4
                              periodSeconds: 15
                          description: How much the number of brokers may change within a period.
                          maxItems: 8
                          type: array
                          items:
                            type: object
                            properties:
                              type:
                                type: string
                                enum:
                                  - Pods
                                  - Percent
                                description: Whether value is a number of brokers, or a percentage.
                              value:
                                type: integer
                                minimum: 1
                                maximum: 10000
                                description: Maximum change per period.
                                format: int32
                              periodSeconds:
                                type: integer
                                minimum: 1
                                maximum: 1800
                                description: Period in seconds.
                                format: int32
                            required:
                              - type
                              - value
                              - periodSeconds
                    scaleDown:
                      default:
                        stabilizationWindowSeconds: 300
                        selectPolicy: Max
                        policies:
                          - type: Pods
                            value: 1
                            periodSeconds: 60
                      description: How fast brokers are removed; each is drained first.
                      type: object
                      properties:
                        stabilizationWindowSeconds:
                          default: 300
                          description: The highest recommendation within this window applies. In seconds.
                          type: integer
                          minimum: 0
                          maximum: 3600
                          format: int32
                        selectPolicy:
                          default: Max
                          description: "Which policy applies. Max: the one that allows the largest change. Min: the smallest. Disabled: no scaling in this direction."
                          type: string
                          enum:
                            - Max
                            - Min
                            - Disabled
                        policies:
                          default:
                            - type: Pods
                              value: 1
                              periodSeconds: 60
                          description: How much the number of brokers may change within a period.
                          maxItems: 8
                          type: array
                          items:
                            type: object
                            properties:
                              type:
                                type: string
                                enum:
                                  - Pods
                                  - Percent
                                description: Whether value is a number of brokers, or a percentage.
                              value:
                                type: integer
                                minimum: 1
                                maximum: 10000
                                description: Maximum change per period.
                                format: int32
                              periodSeconds:
                                type: integer
                                minimum: 1
                                maximum: 1800
                                description: Period in seconds.
                                format: int32
                            required:
                              - type
                              - value
                              - periodSeconds
                drain:
                  default:
                    deadlineSeconds: 300
                    onTimeout: Force
                    terminationGracePeriodSeconds: 90
                  description: How a broker is drained before it is removed or replaced.
                  type: object
                  properties:
                    deadlineSeconds:
                      default: 300
                      description: Time for a broker to hand over its shards and sessions before it is removed. In seconds.
                      type: integer
                      minimum: 0
                      maximum: 86400
                      format: int32
                    onTimeout:
                      default: Force
                      description: "What happens at the deadline. Force: the broker is removed; no task is lost, but unfinished ones are redelivered. Hold: the broker stays, and a condition reports it."
                      type: string
                      enum:
                        - Force
                        - Hold
                    terminationGracePeriodSeconds:
                      default: 90
                      description: Time for a pod to drain and stop when Kubernetes terminates it, for example during `kubectl drain`. In seconds.
                      type: integer
                      minimum: 10
                      maximum: 3600
                      format: int32
                featureLevel:
                  description: "Pins the feature level at this value, so that a new image can be rolled back. Brokers need 6 or more. Set it to `status.featureLevel` before or with the new image. A change replaces the brokers. Default: the level rises when the last old broker has left."
                  type: integer
                  minimum: 4
                  maximum: 1000
                  format: int32
                update:
                  default:
                    strategy: OneByOne
                    progressDeadlineSeconds: 300
                  description: 'How running brokers are updated when the spec changes. The annotation `agenthub.io/pause-update: "true"` pauses it.'
                  type: object
                  properties:
                    strategy:
                      default: OneByOne
                      description: "OneByOne: brokers are drained and replaced one at a time. OnDelete: a broker is replaced when you delete its pod."
                      type: string
                      enum:
                        - OneByOne
                        - OnDelete
                    progressDeadlineSeconds:
                      default: 300
                      description: Time for a replaced broker to become ready. If it does not, the update stops. In seconds.
                      type: integer
                      minimum: 30
                      maximum: 3600
                      format: int32
                disruption:
                  default:
                    maxUnavailable: 1
                  description: The PodDisruptionBudget of each pool.
                  type: object
                  properties:
                    maxUnavailable:
                      default: 1
                      description: Maximum number of brokers per pool that may be evicted at a time. 0 blocks `kubectl drain`.
                      type: integer
                      minimum: 0
                      maximum: 256
                      format: int32
                service:
                  default:
                    type: ClusterIP
                    port: 50051
                    annotations: {}
                    labels: {}
                    advertise: true
                  description: The Service through which agents reach the cluster.
                  type: object
                  properties:
                    type:
                      default: ClusterIP
                      description: Type of the Service.
                      type: string
                      enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                    allowAnonymous:
                      description: Confirms that a cluster with `auth.anonymous` is open to everyone who reaches a Service of the type `NodePort` or `LoadBalancer`, or one with `externalIPs`, also through `patches`.
                      type: boolean
                    port:
                      default: 50051
                      description: Port of the gRPC services.
                      type: integer
                      minimum: 1
                      maximum: 65535
                      format: int32
                    httpPort:
                      description: "Port of the HTTP API, without metrics; administration needs `expose.http.administration`. Default: 8080 for the type `ClusterIP`, otherwise 0. With 0, or the value of `port`, the Service has no HTTP port."
                      type: integer
                      minimum: 0
                      maximum: 65535
                      format: int32
                    annotations:
                      default: {}
                      description: Annotations of the Service, for cloud providers.
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 4096
                    labels:
                      default: {}
                      description: Labels of the Service.
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 4096
                    loadBalancerClass:
                      description: Class of the load balancer.
                      type: string
                      maxLength: 253
                    externalTrafficPolicy:
                      description: Whether external traffic stays on the node where it arrives.
                      type: string
                      enum:
                        - Cluster
                        - Local
                    advertise:
                      default: true
                      description: Whether to redirect clients to the broker that owns their mailboxes. Disable it if clients can reach only the Service; brokers then relay.
                      type: boolean
                expose:
                  description: Access from outside Kubernetes, as in docs/operating/exposure.md. Metrics are never exposed, and administration only with `http.administration`.
                  x-kubernetes-validations:
                    - rule: has(self.gateway) != has(self.ingress)
                      message: give one of gateway (Gateway API routes) and ingress (Ingresses)
                    - rule: has(self.http) || has(self.grpc)
                      message: give http.host, grpc.host or both
                    - rule: "!(has(self.gateway) && has(self.http) && has(self.grpc)) || self.http.host != self.grpc.host"
                      message: "grpc.host must differ from http.host: a Gateway may reject an HTTPRoute and a GRPCRoute with the same host"
                      fieldPath: .grpc
                  type: object
                  properties:
                    http:
                      description: Exposes the HTTP API, A2A, MCP and the console.
                      type: object
                      properties:
                        host:
                          type: string
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          description: Public DNS name, in lower case, without scheme, port or wildcard.
                          x-kubernetes-validations:
                            - rule: "!self.matches('^[0-9.]+$')"
                              message: "must be a DNS name: routes do not match IP addresses"
                        annotations:
                          default: {}
                          description: Annotations of the route or the Ingress. They override the operator's.
                          type: object
                          additionalProperties:
                            type: string
                            maxLength: 4096
                        scheme:
                          default: https
                          description: Scheme of the URL in agent cards.
                          type: string
                          enum:
                            - https
                            - http
                        port:
                          description: "Port of the URL in agent cards. Default: that of the scheme."
                          type: integer
                          minimum: 1
                          maximum: 65535
                          format: int32
                        administration:
                          default: false
                          description: Whether to expose the whole console, with the administration routes under `/v1/`. Needs authentication and `auth.policy`. Metrics and the pods' `/drain` stay private. A change replaces the brokers.
                          type: boolean
                      required:
                        - host
                    grpc:
                      description: Exposes all gRPC services except `agenthub.v1.Admin`.
                      type: object
                      properties:
                        host:
                          type: string
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          description: Public DNS name, in lower case, without scheme, port or wildcard.
                          x-kubernetes-validations:
                            - rule: "!self.matches('^[0-9.]+$')"
                              message: "must be a DNS name: routes do not match IP addresses"
                        annotations:
                          default: {}
                          description: Annotations of the route or the Ingress. They override the operator's.
                          type: object
                          additionalProperties:
                            type: string
                            maxLength: 4096
                        inCards:
                          default: false
                          description: Whether agent cards list the gRPC address. Google ADK refuses such a card.
                          type: boolean
                        port:
                          default: 443
                          description: Port of the address in agent cards.
                          type: integer
                          minimum: 1
                          maximum: 65535
                          format: int32
                      required:
                        - host
                    gateway:
                      description: Creates an HTTPRoute and a GRPCRoute of the Gateway API.
                      type: object
                      properties:
                        parentRefs:
                          minItems: 1
                          maxItems: 32
                          type: array
                          items:
                            type: object
                            properties:
                              name:
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                description: Name of the Gateway.
                              namespace:
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                description: "Namespace of the Gateway. Default: that of the cluster."
                              sectionName:
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                description: "Name of a listener. Default: all that match the host."
                            required:
                              - name
                          description: The Gateways that the routes attach to.
                        disableTimeout:
                          default: true
                          description: Whether the HTTPRoute disables the Gateway's request timeout, which would cut event streams. Set it to false if the Gateway does not support `timeouts`.
                          type: boolean
                      required:
                        - parentRefs
                    ingress:
                      description: Creates an Ingress for HTTP, and one for gRPC.
                      type: object
                      properties:
                        className:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: "Name of the IngressClass. Default: the default class."
                        tlsSecretName:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: "Secret with a certificate for all hosts (kubernetes.io/tls). Default: the Ingresses have no `tls`."
                    allowAnonymous:
                      default: false
                      description: Confirms that a cluster with `auth.anonymous` is open to everyone whom the proxy admits.
                      type: boolean
                indexer:
                  default:
                    enabled: true
                    resources:
                      requests:
                        cpu: 100m
                        memory: 256Mi
                      limits:
                        memory: 512Mi
                  description: The pod that keeps the search index of ended tasks. It has the image and the scheduling constraints of the default pool.
                  type: object
                  properties:
                    enabled:
                      default: true
                      description: Whether to run the indexer. Without it, searches fail.
                      type: boolean
                    resources:
                      default:
                        requests:
                          cpu: 100m
                          memory: 256Mi
                        limits:
                          memory: 512Mi
                      description: Requests and limits of the indexer container. If only other resources are set, the default memory stays.
                      type: object
                      properties:
                        requests:
                          description: "Reserved resources: cpu, memory, and extended ones."
                          type: object
                          additionalProperties:
                            description: An amount.
                            x-kubernetes-int-or-string: true
                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                        limits:
                          description: Resource limits. A CPU limit increases latency, and is rarely useful.
                          type: object
                          additionalProperties:
                            description: An amount.
                            x-kubernetes-int-or-string: true
                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                backup:
                  type: object
                  properties:
                    schedule:
                      type: string
                      minLength: 1
                      maxLength: 128
                      description: "When to take a backup, as in a CronJob: `0 3 * * *`."
                    timeZone:
                      default: Etc/UTC
                      description: IANA time zone of the schedule.
                      type: string
                      minLength: 1
                      maxLength: 64
                    s3:
                      type: object
                      properties:
                        bucket:
                          type: string
                          maxLength: 255
                          pattern: ^[A-Za-z0-9._-]+$
                          description: Name of an existing bucket.
                        prefix:
                          description: "Folder in the bucket. Default: `<namespace>/<name of the cluster>`."
                          type: string
                          maxLength: 512
                          pattern: ^([A-Za-z0-9_=-][A-Za-z0-9._=-]*\/)*([A-Za-z0-9_=-][A-Za-z0-9._=-]*)?$
                        endpoint:
                          description: "URL of the server. Default: Amazon S3."
                          type: string
                          maxLength: 512
                          pattern: ^https?:\/\/[^@?# ]+$
                        region:
                          description: "Region of the bucket. Default: that of the pod's identity, or `us-east-1`."
                          type: string
                          minLength: 1
                          maxLength: 64
                        virtualHosts:
                          default: false
                          description: Whether to name the bucket in the host of `endpoint` instead of the path.
                          type: boolean
                        credentials:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: "Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN. Default: the identity of `serviceAccountName`."
                        ca:
                          type: object
                          properties:
                            secretName:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: Name of the Secret, in the namespace of the cluster.
                            key:
                              default: ca.crt
                              description: Key within the Secret.
                              type: string
                              minLength: 1
                              maxLength: 253
                          required:
                            - secretName
                          description: A private CA that has signed the server's certificate.
                      required:
                        - bucket
                      description: An S3-compatible bucket for the backups, instead of `claimName`.
                    claimName:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: An existing PersistentVolumeClaim for the backups. The operator never changes or deletes it.
                    folder:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: "Folder on that volume. Default: the name of the cluster."
                    serviceAccountName:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: "An existing ServiceAccount for the pods, whose cloud identity may use the bucket. Default: that of the brokers."
                    clientCertificate:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: Secret with the keys tls.crt and tls.key, signed by `tls.clientCa`. Needed if brokers require client certificates.
                    podTemplate:
                      type: object
                      description: Merged into the pods that take or restore a backup, by the rules of `spec.podTemplate`. Their container is named `backup`.
                      x-kubernetes-preserve-unknown-fields: true
                    keep:
                      default: 7
                      description: Number of backups to keep. Older ones are deleted after a successful backup.
                      type: integer
                      minimum: 1
                      maximum: 10000
                      format: int32
                    suspend:
                      default: false
                      description: Stops the schedule. A running backup continues.
                      type: boolean
                    deadlineSeconds:
                      default: 21600
                      description: Time after which an unfinished backup fails. In seconds.
                      type: integer
                      minimum: 60
                      maximum: 604800
                      format: int32
                    resources:
                      default:
                        requests:
                          cpu: 100m
                          memory: 256Mi
                        limits:
                          memory: 512Mi
                      description: Requests and limits of the container that takes or restores a backup. If only other resources are set, the default memory stays.
                      type: object
                      properties:
                        requests:
                          description: "Reserved resources: cpu, memory, and extended ones."
                          type: object
                          additionalProperties:
                            description: An amount.
                            x-kubernetes-int-or-string: true
                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                        limits:
                          description: Resource limits. A CPU limit increases latency, and is rarely useful.
                          type: object
                          additionalProperties:
                            description: An amount.
                            x-kubernetes-int-or-string: true
                            pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                  required:
                    - schedule
                  description: Scheduled backups to a bucket or a volume.
                  x-kubernetes-validations:
                    - rule: "!has(self.s3) || !(has(self.claimName) || has(self.folder))"
                      message: "claimName and folder are for a volume: remove them, and name the folder in s3.prefix"
                      fieldPath: .s3
                    - rule: has(self.s3) || has(self.claimName)
                      message: "backups need a destination: set s3 or claimName"
                      fieldPath: .claimName
                restore:
                  type: object
                  properties:
                    backup:
                      type: string
                      maxLength: 255
                      pattern: ^[A-Za-z0-9_][A-Za-z0-9._-]*$
                      description: Name of the backup in its folder, or `latest` for the newest one.
                    s3:
                      type: object
                      properties:
                        bucket:
                          type: string
                          maxLength: 255
                          pattern: ^[A-Za-z0-9._-]+$
                          description: Name of an existing bucket.
                        prefix:
                          description: "Folder in the bucket. Default: `<namespace>/<name of the cluster>`."
                          type: string
                          maxLength: 512
                          pattern: ^([A-Za-z0-9_=-][A-Za-z0-9._=-]*\/)*([A-Za-z0-9_=-][A-Za-z0-9._=-]*)?$
                        endpoint:
                          description: "URL of the server. Default: Amazon S3."
                          type: string
                          maxLength: 512
                          pattern: ^https?:\/\/[^@?# ]+$
                        region:
                          description: "Region of the bucket. Default: that of the pod's identity, or `us-east-1`."
                          type: string
                          minLength: 1
                          maxLength: 64
                        virtualHosts:
                          default: false
                          description: Whether to name the bucket in the host of `endpoint` instead of the path.
                          type: boolean
                        credentials:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: "Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN. Default: the identity of `serviceAccountName`."
                        ca:
                          type: object
                          properties:
                            secretName:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: Name of the Secret, in the namespace of the cluster.
                            key:
                              default: ca.crt
                              description: Key within the Secret.
                              type: string
                              minLength: 1
                              maxLength: 253
                          required:
                            - secretName
                          description: A private CA that has signed the server's certificate.
                      required:
                        - bucket
                      description: An S3-compatible bucket for the backups, instead of `claimName`.
                    claimName:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: An existing PersistentVolumeClaim for the backups. The operator never changes or deletes it.
                    folder:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: "Folder on that volume. Default: the name of the cluster."
                    serviceAccountName:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: "An existing ServiceAccount for the pods, whose cloud identity may use the bucket. Default: that of the brokers."
                    clientCertificate:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: Secret with the keys tls.crt and tls.key, signed by `tls.clientCa`. Needed if brokers require client certificates.
                    podTemplate:
                      type: object
                      description: Merged into the pods that take or restore a backup, by the rules of `spec.podTemplate`. Their container is named `backup`.
                      x-kubernetes-preserve-unknown-fields: true
                  required:
                    - backup
                  description: The backup that a new cluster starts from. It is restored once, before the cluster serves agents or takes backups. Fields that are left out have the values of `spec.backup`.
                  x-kubernetes-validations:
                    - rule: "!has(self.s3) || !(has(self.claimName) || has(self.folder))"
                      message: "claimName and folder are for a volume: remove them, and name the folder in s3.prefix"
                      fieldPath: .s3
                tls:
                  description: Encrypts the gRPC and HTTP ports. Changes in the Secrets need no restart.
                  x-kubernetes-validations:
                    - rule: has(self.secretName) != has(self.issuerRef)
                      message: give one of secretName (an existing certificate) and issuerRef (a certificate from cert-manager)
                    - rule: has(self.issuerRef) || !has(self.dnsNames) || self.dnsNames.size() == 0
                      message: dnsNames apply only to issuerRef; the certificate in secretName already has its names
                      fieldPath: .dnsNames
                  type: object
                  properties:
                    secretName:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: Secret with the keys tls.crt and tls.key (kubernetes.io/tls). The certificate should name the Service and `*.<cluster>-brokers.<namespace>.svc`.
                    issuerRef:
                      description: A cert-manager issuer. The operator requests a certificate for the names of the Services, in the Secret `<cluster>-tls`, and cert-manager renews it.
                      type: object
                      properties:
                        name:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: Name of the issuer.
                        kind:
                          default: Issuer
                          description: "Kind of the issuer: Issuer, in the namespace of the cluster, or ClusterIssuer."
                          type: string
                          minLength: 1
                          maxLength: 63
                        group:
                          default: cert-manager.io
                          description: API group of the issuer; change it for external issuers.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - name
                    dnsNames:
                      default: []
                      description: Additional DNS names in the issued certificate, such as that of a load balancer.
                      maxItems: 32
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 253
                    clientCa:
                      type: object
                      properties:
                        secretName:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: Name of the Secret, in the namespace of the cluster.
                        key:
                          default: ca.crt
                          description: Key within the Secret.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - secretName
                      description: CAs that sign the certificates of agents.
                auth:
                  default:
                    anonymous: false
                    tokenOverlapSeconds: 86400
                  description: Authentication and authorization.
                  x-kubernetes-validations:
                    - rule: "!(self.anonymous && has(self.tokens))"
                      message: "anonymous admits every client: remove it, or remove tokens"
                      fieldPath: .anonymous
                    - rule: "!(self.anonymous && (has(self.jwt) || has(self.serviceAccounts) || has(self.clientCertificates)))"
                      message: "anonymous admits every client: remove it, or remove jwt, serviceAccounts and clientCertificates"
                      fieldPath: .anonymous
                    - rule: (!has(self.jwt) || has(self.policy) || (has(self.jwt.requiredClaims) && self.jwt.requiredClaims.size() > 0)) || (oldSelf.hasValue() && !(!has(oldSelf.value().jwt) || has(oldSelf.value().policy) || (has(oldSelf.value().jwt.requiredClaims) && oldSelf.value().jwt.requiredClaims.size() > 0)))
                      optionalOldSelf: true
                      message: "auth.jwt lets every user of the issuer read all tasks: set auth.policy, or auth.jwt.requiredClaims"
                      fieldPath: .jwt
                  type: object
                  properties:
                    anonymous:
                      default: false
                      description: Accepts agents without any credentials. Administration still needs a token.
                      type: boolean
                    tokens:
                      type: object
                      properties:
                        secretName:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: Name of the Secret, in the namespace of the cluster.
                        key:
                          default: tokens
                          description: Key within the Secret.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - secretName
                      description: "Tokens of agents, one per line. Default: the operator generates one, in the Secret `<cluster>-agent-token`, key token."
                    tokenOverlapSeconds:
                      default: 86400
                      description: How long the generated token stays valid after its Secret was deleted or changed. The annotation `agenthub.io/revoke-agent-tokens` revokes it at once. In seconds.
                      type: integer
                      minimum: 0
                      maximum: 31536000
                      format: int32
                    adminTokens:
                      type: object
                      properties:
                        secretName:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: Name of the Secret, in the namespace of the cluster.
                        key:
                          default: tokens
                          description: Key within the Secret.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - secretName
                      description: Tokens of administrators, one per line, in addition to the one that the operator generates for itself.
                    jwt:
                      description: Accepts agents with a JWT from an issuer (OIDC).
                      x-kubernetes-validations:
                        - rule: has(self.jwks) != has(self.jwksUrl)
                          message: "the keys of the issuer are required: give one of jwksUrl and jwks"
                        - rule: has(self.jwksUrl) || !has(self.ca)
                          message: ca is for the certificate of jwksUrl; remove it, or give jwksUrl
                          fieldPath: .ca
                        - rule: (!has(self.requireNamespace) || self.requireNamespace) || (oldSelf.hasValue() && !(!has(oldSelf.value().requireNamespace) || oldSelf.value().requireNamespace))
                          optionalOldSelf: true
                          message: "a token without its tenant is always refused: remove this field, and name such users in auth.namespaces"
                          fieldPath: .requireNamespace
                      type: object
                      properties:
                        issuer:
                          type: string
                          minLength: 1
                          maxLength: 512
                          description: Issuer of the tokens, exactly as in their `iss`.
                        audience:
                          default:
                            - agenthub
                          description: Accepted audiences (`aud`).
                          minItems: 1
                          maxItems: 16
                          type: array
                          items:
                            type: string
                            minLength: 1
                            maxLength: 512
                        jwksUrl:
                          description: URL of the issuer's JSON Web Key Set. Brokers must be able to reach it.
                          type: string
                          minLength: 1
                          maxLength: 2048
                          pattern: ^https?:\/\/[^/]
                        jwks:
                          type: object
                          properties:
                            secretName:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: Name of the Secret, in the namespace of the cluster.
                            key:
                              default: jwks.json
                              description: Key within the Secret.
                              type: string
                              minLength: 1
                              maxLength: 253
                          required:
                            - secretName
                          description: Keys of the issuer, as a JSON Web Key Set. Reloaded when they change.
                        ca:
                          type: object
                          properties:
                            secretName:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: Name of the Secret, in the namespace of the cluster.
                            key:
                              default: ca.crt
                              description: Key within the Secret.
                              type: string
                              minLength: 1
                              maxLength: 253
                          required:
                            - secretName
                          description: "CAs that sign the certificate of jwksUrl. Default: the system root CAs."
                        requiredClaims:
                          description: "Claims that a token must have, each with its accepted values: `{ hd: [example.org] }`. Required unless `auth.policy` is set."
                          type: object
                          additionalProperties:
                            minItems: 1
                            maxItems: 64
                            type: array
                            items:
                              type: string
                              minLength: 1
                              maxLength: 512
                        nameClaim:
                          default: sub
                          description: Claim with the name of the agent.
                          type: string
                          minLength: 1
                          maxLength: 253
                        groupsClaim:
                          default: groups
                          description: "Claim with the groups of the agent. Claims may be nested: `realm_access.roles`."
                          type: string
                          minLength: 1
                          maxLength: 253
                        namespaceClaim:
                          description: Claim with the agent's AgentHub namespace. If unset, `namespaces` decides.
                          type: string
                          minLength: 1
                          maxLength: 253
                        requireNamespace:
                          description: "Can only be true: a token without its tenant is always refused. Brokers with an image before 0.9.0 need this field for that."
                          type: boolean
                        clockSkewSeconds:
                          default: 30
                          description: Tolerated difference between the clocks of issuer and broker. In seconds.
                          type: integer
                          minimum: 0
                          maximum: 3600
                          format: int32
                        sso:
                          description: Single sign-on at the issuer, for the console and for MCP clients, as in docs/operating/sso.md.
                          type: object
                          properties:
                            clientId:
                              description: Id of the console at the provider, as a public client. Without it, only MCP clients sign in.
                              type: string
                              minLength: 1
                              maxLength: 512
                            scopes:
                              description: "Scopes that the console requests in addition to `openid`. Default: `profile`, `email` and `offline_access`."
                              maxItems: 32
                              type: array
                              items:
                                type: string
                                minLength: 1
                                maxLength: 512
                            parameters:
                              description: "More parameters of the console's authorization request, as a query string: `audience=hub`."
                              type: string
                              maxLength: 2048
                            token:
                              description: "Which token the console sends. With `id`, `audience` must include `clientId`. Default: `access`."
                              type: string
                              enum:
                                - access
                                - id
                            providerOrigins:
                              description: Origins of the provider's token and revocation endpoints, if not that of `issuer`.
                              maxItems: 32
                              type: array
                              items:
                                type: string
                                minLength: 1
                                maxLength: 512
                            mcpScopes:
                              description: Scopes that MCP clients are told to request.
                              maxItems: 32
                              type: array
                              items:
                                type: string
                                minLength: 1
                                maxLength: 512
                            mcpAuthorizationServer:
                              description: Where MCP clients sign in, if not at `issuer`.
                              type: string
                              minLength: 1
                              maxLength: 2048
                      required:
                        - issuer
                    serviceAccounts:
                      description: "Accepts pods with the token of their service account: those in the cluster's namespace, and others with `policy`, `namespaces` or `namespaced`. To read the API server's signing keys, brokers get a token without any other permissions."
                      type: object
                      properties:
                        audience:
                          default:
                            - agenthub
                          description: Accepted audiences (`aud`).
                          minItems: 1
                          maxItems: 16
                          type: array
                          items:
                            type: string
                            minLength: 1
                            maxLength: 512
                        issuer:
                          description: "Issuer of the tokens. Default: discovered from the API server."
                          type: string
                          minLength: 1
                          maxLength: 512
                        namespaced:
                          description: Whether an agent's Kubernetes namespace is also its AgentHub namespace. `default` maps to the default namespace.
                          type: boolean
                        clockSkewSeconds:
                          default: 30
                          description: Tolerated difference between clocks. In seconds.
                          type: integer
                          minimum: 0
                          maximum: 3600
                          format: int32
                    clientCertificates:
                      description: Accepts agents with a certificate signed by one of `tls.clientCa`.
                      type: object
                      properties:
                        name:
                          default: cn
                          description: "Which part of a certificate names the agent: the common name, or the first subject alternative name of that type."
                          type: string
                          enum:
                            - cn
                            - dns
                            - uri
                        required:
                          default: true
                          description: Whether every agent needs a certificate, or may use a token instead.
                          type: boolean
                    policy:
                      type: object
                      properties:
                        secretName:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: Name of the Secret, in the namespace of the cluster.
                        key:
                          default: policy.yaml
                          description: Key within the Secret.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - secretName
                      description: Authorization policy, as in docs/operating/access.md. Without it, agents may do everything except administration. Changes need no restart.
                    namespaces:
                      type: object
                      properties:
                        secretName:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: Name of the Secret, in the namespace of the cluster.
                        key:
                          default: namespaces.yaml
                          description: Key within the Secret.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - secretName
                      description: AgentHub namespaces with their members and limits, as in docs/operating/namespaces.md. Changes need no restart.
                webhookSecrets:
                  type: object
                  properties:
                    secretName:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: Name of the Secret, in the namespace of the cluster.
                    key:
                      default: secrets
                      description: Key within the Secret.
                      type: string
                      minLength: 1
                      maxLength: 253
                  required:
                    - secretName
                  description: Secrets that sign webhooks, one per line, as in docs/guides/webhooks.md. Changes in the Secret need no restart.
                monitoring:
                  default:
                    public: true
                    intervalSeconds: 30
                    serviceMonitor:
                      enabled: false
                      labels: {}
                    prometheusRule:
                      enabled: false
                      labels: {}
                  description: Monitoring with Prometheus. The chart has Grafana dashboards, one set for all clusters (value `dashboards`).
                  type: object
                  properties:
                    public:
                      default: true
                      description: Whether `/metrics` and `/capacity` are served without a token.
                      type: boolean
                    intervalSeconds:
                      default: 30
                      description: Scrape interval. In seconds.
                      type: integer
                      minimum: 5
                      maximum: 600
                      format: int32
                    serviceMonitor:
                      default:
                        enabled: false
                        labels: {}
                      description: ServiceMonitor for this cluster.
                      type: object
                      properties:
                        enabled:
                          default: false
                          description: Whether to create a ServiceMonitor, if its CRD is installed.
                          type: boolean
                        labels:
                          default: {}
                          description: Labels by which Prometheus selects it.
                          type: object
                          additionalProperties:
                            type: string
                            maxLength: 4096
                    prometheusRule:
                      default:
                        enabled: false
                        labels: {}
                      description: PrometheusRule for this cluster.
                      type: object
                      properties:
                        enabled:
                          default: false
                          description: Whether to create a PrometheusRule, if its CRD is installed.
                          type: boolean
                        labels:
                          default: {}
                          description: Labels by which Prometheus selects it.
                          type: object
                          additionalProperties:
                            type: string
                            maxLength: 4096
                networkPolicy:
                  default:
                    enabled: true
                    agents: []
                    http: []
                    egress: []
                  description: Network access to and from the cluster. Only brokers and the indexer can reach NATS.
                  type: object
                  properties:
                    enabled:
                      default: true
                      description: Whether to create NetworkPolicies.
                      type: boolean
                    agents:
                      default: []
                      description: "Peers that may reach the gRPC port and the HTTP API. Empty: all."
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        description: A peer, as in a NetworkPolicy.
                        x-kubernetes-preserve-unknown-fields: true
                    http:
                      default: []
                      description: "Peers that may reach the HTTP port for metrics and administration; must include Prometheus and the operator. Empty: all."
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        description: A peer, as in a NetworkPolicy.
                        x-kubernetes-preserve-unknown-fields: true
                    egress:
                      default: []
                      description: Egress allowed to brokers, the indexer and backups besides DNS, other brokers, NATS, and the issuers and the collector in the spec. `[{}]` allows all.
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        description: A rule of `egress`, as in a NetworkPolicy.
                        x-kubernetes-preserve-unknown-fields: true
                config:
                  default: {}
                  description: Additional broker configuration, as in docs/reference/configuration.md. Keys that the operator sets (addresses, log, NATS, tokens, certificates) can't be overridden. The operator validates the configuration before it replaces any broker.
                  type: object
                  properties:
                    service:
                      type: object
                      description: Keys of the section `service`.
                      x-kubernetes-preserve-unknown-fields: true
                    grpc:
                      type: object
                      description: Keys of the section `grpc`.
                      x-kubernetes-preserve-unknown-fields: true
                    http:
                      type: object
                      description: Keys of the section `http`.
                      x-kubernetes-preserve-unknown-fields: true
                    log:
                      type: object
                      description: Keys of the section `log`.
                      x-kubernetes-preserve-unknown-fields: true
                    limits:
                      type: object
                      description: Keys of the section `limits`.
                      x-kubernetes-preserve-unknown-fields: true
                    session:
                      type: object
                      description: Keys of the section `session`.
                      x-kubernetes-preserve-unknown-fields: true
                    delivery:
                      type: object
                      description: Keys of the section `delivery`.
                      x-kubernetes-preserve-unknown-fields: true
                    retention:
                      type: object
                      description: Keys of the section `retention`.
                      x-kubernetes-preserve-unknown-fields: true
                    history:
                      type: object
                      description: Keys of the section `history`.
                      x-kubernetes-preserve-unknown-fields: true
                    webhooks:
                      type: object
                      description: Keys of the section `webhooks`.
                      x-kubernetes-preserve-unknown-fields: true
                    metrics:
                      type: object
                      description: Keys of the section `metrics`.
                      x-kubernetes-preserve-unknown-fields: true
                    tracing:
                      type: object
                      description: Keys of the section `tracing`.
                      x-kubernetes-preserve-unknown-fields: true
                    console:
                      type: object
                      description: Keys of the section `console`.
                      x-kubernetes-preserve-unknown-fields: true
                inheritedMetadata:
                  description: Labels and annotations of all objects of the cluster, including pods, Jobs, generated Secrets and claims. A change restarts no broker or NATS server.
                  type: object
                  properties:
                    labels:
                      default: {}
                      description: Labels to add.
                      maxProperties: 64
                      x-kubernetes-validations:
                        - rule: self.all(k, k.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                          message: a key must have at most 63 letters, digits, hyphens, underscores and dots, after an optional prefix such as example.org/
                        - rule: self.all(k, !k.startsWith('agenthub.io/') && !(k in ["app.kubernetes.io/name","app.kubernetes.io/instance","app.kubernetes.io/component","app.kubernetes.io/managed-by"]))
                          message: the prefix agenthub.io/ and app.kubernetes.io/name, app.kubernetes.io/instance, app.kubernetes.io/component, app.kubernetes.io/managed-by are reserved; choose another key
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 63
                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                    annotations:
                      default: {}
                      description: Annotations to add.
                      maxProperties: 64
                      x-kubernetes-validations:
                        - rule: self.all(k, k.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                          message: a key must have at most 63 letters, digits, hyphens, underscores and dots, after an optional prefix such as example.org/
                        - rule: self.all(k, !k.startsWith('agenthub.io/') && !(k in ["kubectl.kubernetes.io/restartedAt"]))
                          message: the prefix agenthub.io/ and kubectl.kubernetes.io/restartedAt are reserved; choose another key
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 4096
                podTemplate:
                  type: object
                  description: "Merged into the pod template of all brokers: labels, annotations, environment, sidecars, volumes. Objects are merged, lists of named items are merged by name (mounts by path), and other lists are replaced. null removes a field, but needs `kubectl apply --server-side`: client-side apply drops null values."
                  x-kubernetes-preserve-unknown-fields: true
                patches:
                  default: []
                  description: Changes to objects that the operator creates, for anything the spec has no field for.
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      kind:
                        type: string
                        enum:
                          - StatefulSet
                          - Deployment
                          - CronJob
                          - ConfigMap
                          - Service
                          - ServiceAccount
                          - PodDisruptionBudget
                          - NetworkPolicy
                          - Certificate
                          - Ingress
                        description: Kind of the object.
                      name:
                        description: "Name of the object. Default: all of that kind."
                        type: string
                        maxLength: 253
                      patch:
                        type: object
                        description: The change, merged by the rules of `podTemplate`. Name, namespace, owner and the operator's labels can't be changed.
                        x-kubernetes-preserve-unknown-fields: true
                    required:
                      - kind
                      - patch
              description: The desired cluster.
              x-kubernetes-validations:
                - rule: self.pools.all(p, self.pools.exists_one(q, q.name == p.name))
                  message: two pools have the same name; rename one
                  fieldPath: .pools
                - rule: self.pools.exists_one(p, (p.name == 'default' || p.rules.size() == 0))
                  message: "exactly one pool must have no rules or be called default: it takes the mailboxes that no rule matches"
                  fieldPath: .pools
                - rule: "self.pools.all(p, p.maxReplicas * p.workers <= (has(p.shards) ? p.shards : self.shards))"
                  message: "maxReplicas of a pool, times its workers, must not be greater than its shards: brokers without a shard would be idle; lower maxReplicas or workers, or add a pool with more shards"
                  fieldPath: .pools
                - rule: "self.autoscaling.mode == 'Auto' || self.pools.all(p, !(p.name == 'default' || p.rules.size() == 0) || self.replicas * p.workers <= (has(p.shards) ? p.shards : self.shards))"
                  message: "replicas, times the workers of the pool, must not be greater than the number of shards: brokers without a shard would be idle; to grow, add a pool with more shards"
                  fieldPath: .replicas
                - rule: "!has(self.nats.managed) || self.durability.replicas <= self.nats.managed.servers"
                  message: "durability.replicas must not be greater than nats.managed.servers: each server keeps one copy; lower replicas or raise servers"
                  fieldPath: .durability
                - rule: "!has(self.nats.external) || has(self.durability.sync)"
                  message: "nats.external needs durability.sync, because the servers don't report it: give them sync_interval: always, and set it to always; or set it to interval, with which a power failure loses acknowledged tasks"
                  fieldPath: .durability
                - rule: has(self.nats.external) || self.pools.all(p, p.natsTags.size() == 0)
                  message: "natsTags of a pool need nats.external: the servers of nats.managed have no tags"
                  fieldPath: .pools
                - rule: "!has(self.auth.clientCertificates) || (has(self.tls) && has(self.tls.clientCa))"
                  message: "auth.clientCertificates needs tls.clientCa: set it to the CAs that sign the certificates of agents"
                  fieldPath: .auth
                - rule: "!has(self.expose) || !self.auth.anonymous || self.expose.allowAnonymous"
                  message: "with auth.anonymous, everyone who reaches the proxy can publish and read tasks: remove auth.anonymous, or set expose.allowAnonymous"
                  fieldPath: .expose
                - rule: (!self.auth.anonymous || self.service.type == 'ClusterIP' || (has(self.service.allowAnonymous) && self.service.allowAnonymous)) || (oldSelf.hasValue() && !(!oldSelf.value().auth.anonymous || oldSelf.value().service.type == 'ClusterIP' || (has(oldSelf.value().service.allowAnonymous) && oldSelf.value().service.allowAnonymous)))
                  optionalOldSelf: true
                  message: "with auth.anonymous, everyone who reaches a load balancer or a node can publish and read tasks: remove auth.anonymous, or set service.allowAnonymous"
                  fieldPath: .service.type
                - rule: "!has(self.expose) || !has(self.expose.http) || !self.expose.http.administration || (!self.auth.anonymous && has(self.auth.policy))"
                  message: "expose.http.administration needs authentication and a policy that says who may administer: set auth.policy, and do not set auth.anonymous"
                  fieldPath: .expose.http.administration
                - rule: "!has(self.expose) || !has(self.auth.clientCertificates) || !self.auth.clientCertificates.required"
                  message: "a proxy terminates TLS, so brokers never see the certificates of its clients: set auth.clientCertificates.required to false and give those clients tokens, or use service.type LoadBalancer"
                  fieldPath: .expose
                - rule: "!has(self.backup) || has(self.backup.clientCertificate) || !has(self.tls) || !has(self.tls.clientCa) || (has(self.auth.clientCertificates) && !self.auth.clientCertificates.required)"
                  message: "the brokers require client certificates: set backup.clientCertificate to a Secret with a certificate that tls.clientCa has signed"
                  fieldPath: .backup
                - rule: "!has(self.restore) || has(self.restore.s3) || has(self.restore.claimName) || (has(self.backup) && (has(self.backup.claimName) || !has(self.restore.folder)))"
                  message: "say where the backup is: set restore.s3 or restore.claimName"
                  fieldPath: .restore
                - rule: "!has(self.restore) || has(self.backup) || has(self.restore.clientCertificate) || !has(self.tls) || !has(self.tls.clientCa) || (has(self.auth.clientCertificates) && !self.auth.clientCertificates.required)"
                  message: "the brokers require client certificates: set restore.clientCertificate to a Secret with a certificate that tls.clientCa has signed"
                  fieldPath: .restore
                - rule: oldSelf.pools.all(o, !(o.name == 'default' || o.rules.size() == 0) || self.pools.exists(p, p.name == o.name && (p.name == 'default' || p.rules.size() == 0)))
                  message: "the default pool must stay, and can have rules only if it is called default: move mailboxes by giving other pools rules"
                  fieldPath: .pools
            status:
              type: object
              properties:
                observedGeneration:
                  description: The generation of the spec that this status describes; -1 until the operator has seen the cluster.
                  type: integer
                  minimum: -1
                  format: int64
                phase:
                  description: Summary in one word; see the conditions.
                  type: string
                  enum:
                    - Pending
                    - Creating
                    - Ready
                    - Scaling
                    - Rebalancing
                    - Updating
                    - Paused
                    - Degraded
                    - Deleting
                ready:
                  description: "Ready and desired brokers: `3/3`."
                  type: string
                brokers:
                  type: integer
                  minimum: 0
                  description: Broker pods, of all pools.
                  format: int64
                desiredBrokers:
                  type: integer
                  minimum: 0
                  description: Desired brokers, of all pools.
                  format: int64
                replicas:
                  type: integer
                  minimum: 0
                  description: Broker pods of the default pool, for the scale subresource.
                  format: int64
                selector:
                  description: Label selector of the pods of the default pool, for the scale subresource.
                  type: string
                agents:
                  type: integer
                  minimum: 0
                  description: Connected agents, as of the last change of this status.
                  format: int64
                tasksPerSecond:
                  type: integer
                  minimum: 0
                  description: Tasks accepted per second, as of the last change of this status.
                  format: int64
                load:
                  description: Load of the busiest broker, as of the last change of this status.
                  type: string
                endpoint:
                  description: Address at which agents inside Kubernetes connect.
                  type: string
                featureLevel:
                  type: integer
                  minimum: 0
                  description: Feature level of the cluster. An image of a lower level can not join it.
                  format: int64
                natsReady:
                  description: Ready and desired NATS servers.
                  type: string
                survives:
                  description: "Failures that lose no acknowledged task, according to `spec.durability` and the managed NATS servers. BrokerLoss: any number of brokers. NatsRestart: a crash of all NATS processes. NatsVolumeLoss: one node with its NATS servers and their data; absent while that would cost the quorum. PowerFailure: any number of machines."
                  type: array
                  items:
                    type: string
                    enum:
                      - BrokerLoss
                      - NatsRestart
                      - NatsVolumeLoss
                      - PowerFailure
                    description: One kind of failure.
                readyPods:
                  description: Brokers and NATS servers that are ready, and are not being drained or replaced.
                  type: array
                  items:
                    type: string
                    description: Name of a pod.
                lostPods:
                  description: Pods that were ready, have failed or were evicted, and are not ready again yet.
                  type: array
                  items:
                    type: string
                    description: Name of a pod.
                updateStartTime:
                  type: string
                  format: date-time
                  description: Start of the update that is in progress.
                placement:
                  description: The placement rules in effect, in a cluster with several pools.
                  type: object
                  properties:
                    version:
                      type: integer
                      minimum: 0
                      description: Version of the rules; incremented by every change.
                      format: int64
                    rules:
                      type: integer
                      minimum: 0
                      description: Number of rules.
                      format: int64
                  required:
                    - version
                    - rules
                inEffect:
                  description: The lowest values to which the settings that only grow can return.
                  type: object
                  properties:
                    copies:
                      type: integer
                      minimum: 0
                      description: "`durability.replicas` of the latest broker that became ready; 0 before the first."
                      format: int64
                    volumeBytes:
                      type: integer
                      minimum: 0
                      description: "`nats.managed.volume.size`, as far as all volumes have reached it."
                      format: int64
                backup:
                  type: object
                  properties:
                    lastSuccessTime:
                      type: string
                      format: date-time
                      description: When the last successful backup ended.
                    lastFailureTime:
                      type: string
                      format: date-time
                      description: When a backup last failed.
                    lastFailure:
                      description: The Job and the cause of that failure.
                      type: string
                  description: The outcome of the backups of `spec.backup`.
                store:
                  type: object
                  properties:
                    id:
                      type: string
                      description: Identity of the log. A recreated log has another one.
                    lastWriteTime:
                      description: Time of a recent record, which an older copy of the log lacks. Advances at most once a minute.
                      type: string
                      format: date-time
                    lastReportTime:
                      description: Time of the latest loss that brokers have reported.
                      type: string
                      format: date-time
                    loss:
                      description: The latest loss of data.
                      type: object
                      properties:
                        id:
                          type: string
                          description: The value of the annotation agenthub.io/accept-loss that accepts the loss.
                        kind:
                          type: string
                          description: LogReplaced, RecordsLost or ReplicasDiffer.
                        message:
                          type: string
                          description: What was lost.
                        accepted:
                          type: boolean
                          description: Whether the loss was accepted.
                      required:
                        - id
                        - kind
                        - message
                        - accepted
                  required:
                    - id
                  description: The log in NATS, as the brokers have reported it.
                restore:
                  description: The completed restore of `spec.restore`.
                  type: object
                  properties:
                    backup:
                      type: string
                      description: The value of `spec.restore.backup`.
                    completionTime:
                      type: string
                      format: date-time
                      description: When a Job restored that backup, or found it restored.
                    warning:
                      description: What you must repeat, because the backup predates it.
                      type: string
                  required:
                    - backup
                    - completionTime
                pools:
                  description: Status of each pool.
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        description: Name of the pool.
                      replicas:
                        type: integer
                        minimum: 0
                        description: Existing pods.
                        format: int64
                      ready:
                        type: integer
                        minimum: 0
                        description: Brokers that are ready.
                        format: int64
                      updated:
                        type: integer
                        minimum: 0
                        description: Brokers that run the current spec.
                        format: int64
                      desired:
                        type: integer
                        minimum: 0
                        description: Desired brokers.
                        format: int64
                      revision:
                        description: Hash of the current spec.
                        type: string
                      scaling:
                        type: object
                        properties:
                          recommended:
                            type: integer
                            minimum: 0
                            description: Brokers needed for the load, before stabilization windows and policies apply.
                            format: int64
                          reason:
                            type: string
                            description: Reason for the current number of brokers.
                          metrics:
                            description: The current load, within about 10 %.
                            type: array
                            items:
                              type: object
                              properties:
                                name:
                                  type: string
                                  description: tasksPerSecond, agents, connections, cpu or memory.
                                current:
                                  type: string
                                  description: Current value.
                                target:
                                  type: string
                                  description: Target per broker.
                                replicas:
                                  type: integer
                                  minimum: 0
                                  description: Number of brokers that this metric needs.
                                  format: int64
                              required:
                                - name
                                - current
                                - target
                                - replicas
                              description: One scaling metric.
                          lastScaleTime:
                            type: string
                            format: date-time
                            description: When the number of brokers was last changed.
                          recommendations:
                            description: Recent recommendations, for the stabilization windows.
                            type: array
                            items:
                              type: object
                              properties:
                                time:
                                  type: string
                                  format: date-time
                                  description: Time of the recommendation.
                                replicas:
                                  type: integer
                                  minimum: 0
                                  description: Recommended number of brokers.
                                  format: int64
                              required:
                                - time
                                - replicas
                              description: One recommendation.
                          changes:
                            description: Recent changes of the number of brokers, newest last.
                            type: array
                            items:
                              type: object
                              properties:
                                time:
                                  type: string
                                  format: date-time
                                  description: Time of the change.
                                from:
                                  type: integer
                                  minimum: 0
                                  description: Brokers before the change.
                                  format: int64
                                to:
                                  type: integer
                                  minimum: 0
                                  description: Brokers after the change.
                                  format: int64
                                reason:
                                  type: string
                                  description: Reason for the change.
                              required:
                                - time
                                - from
                                - to
                                - reason
                              description: One change.
                        required:
                          - recommended
                          - reason
                        description: The state of autoscaling.
                      update:
                        type: object
                        properties:
                          brokers:
                            type: integer
                            minimum: 0
                            description: The most brokers that the pool has had during the update, up to `desired`.
                            format: int64
                          limited:
                            type: boolean
                            description: Whether the pool keeps that size until the update ends, because it could not grow.
                        required:
                          - brokers
                          - limited
                        description: The update in progress.
                      drain:
                        type: object
                        properties:
                          pod:
                            type: string
                            description: The pod that is being drained.
                          uid:
                            type: string
                            description: UID of that pod.
                          cause:
                            type: string
                            enum:
                              - ScaleDown
                              - Update
                            description: Reason for the drain.
                          since:
                            type: string
                            format: date-time
                            description: Start of the drain.
                          deadline:
                            type: string
                            format: date-time
                            description: Deadline of the drain.
                          initial:
                            type: integer
                            minimum: 0
                            description: Shards and sessions that the broker had when the drain started.
                            format: int64
                          shards:
                            type: integer
                            minimum: 0
                            description: Shards that the broker still owns.
                            format: int64
                          sessions:
                            type: integer
                            minimum: 0
                            description: Sessions that are still connected.
                            format: int64
                          leases:
                            type: integer
                            minimum: 0
                            description: Tasks that are still leased to the broker's workers.
                            format: int64
                          estimatedSeconds:
                            type: integer
                            minimum: 0
                            description: Estimated time left.
                            format: int64
                        required:
                          - pod
                          - uid
                          - cause
                          - since
                          - deadline
                        description: The drain in progress.
                    required:
                      - name
                      - replicas
                      - ready
                      - updated
                      - desired
                    description: One pool.
                conditions:
                  description: Ready, Available, Progressing, Degraded, ScalingActive, CapacityStale, ShardHot, Draining, DataLost, ShardsServed, StorageLow, MemoryLow, NatsColocated, PowerFailureUnsafe, IndexerUnavailable, BackupFailed.
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - type
                  type: array
                  items:
                    type: object
                    properties:
                      type:
                        type: string
                        maxLength: 316
                        description: "Type of the condition: Available, Progressing, Degraded …"
                      status:
                        type: string
                        enum:
                          - "True"
                          - "False"
                          - Unknown
                        description: Whether the condition is true.
                      observedGeneration:
                        description: Generation of the spec that the condition refers to.
                        type: integer
                        minimum: 0
                        format: int64
                      lastTransitionTime:
                        type: string
                        format: date-time
                        description: When the status of the condition last changed.
                      reason:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: Machine-readable reason.
                      message:
                        type: string
                        maxLength: 32768
                        description: Human-readable reason, and what to do.
                    required:
                      - type
                      - status
                      - lastTransitionTime
                      - reason
                      - message
                    description: One condition.
              description: The observed state, and what the operator is doing.
              default:
                observedGeneration: -1
          x-kubernetes-validations:
            - rule: self.metadata.name.size() <= 30 && self.metadata.name.matches('^[a-z][-a-z0-9]*$')
              message: "the name must have at most 30 lower-case letters, digits and hyphens and begin with a letter: it prefixes the names of pods and Services"
            - rule: self.spec.durability.replicas >= oldSelf.spec.durability.replicas || (has(oldSelf.status) && has(oldSelf.status.inEffect) && has(oldSelf.status.inEffect.copies) && self.spec.durability.replicas >= oldSelf.status.inEffect.copies)
              message: "can't be lowered: acknowledged tasks would lose durability below status.inEffect.copies; create a new BrokerCluster"
              fieldPath: .spec.durability.replicas
            - rule: "!has(self.spec.nats.managed) || !has(oldSelf.spec.nats.managed) || quantity(string(self.spec.nats.managed.volume.size)).compareTo(quantity(string(oldSelf.spec.nats.managed.volume.size))) >= 0 || (has(oldSelf.status) && has(oldSelf.status.inEffect) && has(oldSelf.status.inEffect.volumeBytes) && quantity(string(self.spec.nats.managed.volume.size)).asApproximateFloat() >= double(oldSelf.status.inEffect.volumeBytes))"
              message: "can't be lowered: volumes only grow, and have the size in status.inEffect.volumeBytes"
              fieldPath: .spec.nats.managed.volume.size
      subresources:
        status: {}
        scale:
          specReplicasPath: .spec.replicas
          statusReplicasPath: .status.replicas
          labelSelectorPath: .status.selector
      additionalPrinterColumns:
        - name: Ready
          type: string
          jsonPath: .status.ready
          description: Ready and desired brokers
        - name: Desired
          type: integer
          jsonPath: .status.desiredBrokers
          description: Desired brokers
        - name: Brokers
          type: integer
          jsonPath: .status.brokers
          description: Broker pods
        - name: Agents
          type: integer
          jsonPath: .status.agents
          description: Connected agents
        - name: Tasks/s
          type: integer
          jsonPath: .status.tasksPerSecond
          description: Tasks accepted per second
        - name: Load
          type: string
          jsonPath: .status.load
          description: Load of the busiest broker
        - name: Phase
          type: string
          jsonPath: .status.phase
          description: Summary in one word
        - name: NATS
          type: string
          jsonPath: .status.natsReady
          description: Ready and desired managed NATS servers
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
          description: Age
        - name: Survives
          type: string
          jsonPath: .status.survives
          description: Failures that lose no acknowledged task
          priority: 1
        - name: Backup
          type: date
          jsonPath: .status.backup.lastSuccessTime
          description: Age of the last backup
          priority: 1
