# Limits of Willow as objects of Kubernetes. See docs/kubernetes/limits.md.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: limits.willow.dev
spec:
  group: willow.dev
  scope: Cluster
  names: {kind: Limit, listKind: LimitList, plural: limits, singular: limit}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Keys, type: string, jsonPath: .spec.keys}
    - {name: Limit, type: string, jsonPath: .spec.limit}
    - {name: Per, type: string, jsonPath: .spec.per}
    - {name: Waiting, type: string, jsonPath: .spec.waiting, priority: 1}
    - {name: Used, type: string, jsonPath: .status.used, description: What is used where the limit is fullest}
    - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
    - {name: Status, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
    schema:
      openAPIV3Schema:
        description: A limit in Willow. There, it is a rule with the name of this object.
        type: object
        required: [spec]
        x-kubernetes-validations:
        - rule: size(self.metadata.name) <= 128
          message: the name of a limit has at most 128 characters
        properties:
          spec:
            description: What the limit counts, and how much it allows. The fields have the names of the options of `willow rule create`.
            type: object
            required: [keys]
            x-kubernetes-validations:
            - rule: has(self.limit) != has(self.waiting)
              message: give either a limit for what is in use, or `waiting` for how many items wait
            - rule: has(self.waiting) == has(oldSelf.waiting)
              message: >-
                a limit for what is in use cannot become one for waiting items, or the other way round; create another Limit, and then
                delete this one
            - rule: "!has(self.waiting) || !has(self.per) && !has(self.shares)"
              message: a limit for waiting items has no window and no shares
            - rule: "!has(self.timeZone) || has(self.per) && self.per in ['hour', 'day', 'week', 'month']"
              message: a time zone needs a period of the calendar, such as `per` with the value day
            properties:
              keys:
                description: >-
                  What it applies to, such as 'cluster=* namespace=shop'. A star stands for every value, and each of them has its own limit.
                type: string
                minLength: 1
                maxLength: 4096
                x-kubernetes-validations:
                - rule: self == oldSelf
                  message: the keys of a limit never change; create another Limit with the new ones, and then delete this one
              limit:
                description: A number, or unlimited.
                x-kubernetes-int-or-string: true
                x-kubernetes-validations: &number
                - rule: "type(self) == int ? self >= 0 : self == 'unlimited'"
                  message: give a number of at least 0 without quotes, or unlimited
              waiting:
                description: Limits how many items wait, in place of what is in use. A number, or unlimited.
                x-kubernetes-int-or-string: true
                x-kubernetes-validations: *number
              per:
                description: >-
                  Counts what begins within any time of this length, such as 1m, or in each hour, day, week or month of the calendar.
                type: string
                maxLength: 64
                x-kubernetes-validations:
                - rule: self.matches('^(hour|day|week|month|([0-9]+ ?(ms|s|m|h|d|days?) ?)+)$')
                  message: write a length such as 30s, 5m, 1h 30m or 30days; or hour, day, week or month for one of the calendar
              timeZone:
                description: Where the day, week or month begins at midnight, such as Europe/Berlin. The default is UTC.
                type: string
                maxLength: 64
              mode:
                description: With shadow, it refuses nothing, and counts what it would refuse. The default is enforce.
                type: string
                enum: [enforce, shadow]
              adaptive:
                description: >-
                  Makes the limit a ceiling, which Willow lowers while work reports that a service is overloaded or down. It needs a
                  number as the limit, and no shares.
                type: boolean
              pace:
                description: Spreads the starts evenly over the window, so it needs `per`.
                type: boolean
              burst:
                description: How much may start at once under pacing. It implies `pace`. The default is 1.
                type: integer
                format: int64
                minimum: 1
              overrides:
                description: Other limits for a part of the keys.
                type: array
                maxItems: 1000
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [name]
                items:
                  type: object
                  required: [name, keys, limit]
                  properties:
                    name: {type: string, minLength: 1, maxLength: 128}
                    keys:
                      description: All keys of the limit, and perhaps more. Where the limit has a star, a value selects a part.
                      type: string
                      minLength: 1
                      maxLength: 4096
                    limit:
                      description: A number, or unlimited.
                      x-kubernetes-int-or-string: true
                      minimum: 0
                      pattern: ^unlimited$
              shares:
                description: Parts of the limit that are guaranteed to some. Others use them while they are idle.
                type: array
                maxItems: 1000
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [name]
                items:
                  type: object
                  required: [name, keys, guarantee]
                  properties:
                    name: {type: string, minLength: 1, maxLength: 128}
                    keys:
                      description: For whom it is, such as team=search. All shares of a limit have the same keys.
                      type: string
                      minLength: 1
                      maxLength: 4096
                    guarantee: {description: How much of the limit is guaranteed., type: integer, format: int64, minimum: 0}
          status:
            type: object
            properties:
              observedGeneration: {type: integer, format: int64}
              used:
                description: What is used where the limit is fullest, such as 3 of 4. It is up to a minute old.
                type: string
              conditions:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [type]
                items:
                  type: object
                  required: [type, status, reason, message, lastTransitionTime]
                  properties:
                    type: {type: string}
                    status: {type: string, enum: ['True', 'False', Unknown]}
                    observedGeneration: {type: integer, format: int64}
                    lastTransitionTime: {type: string, format: date-time}
                    reason: {type: string}
                    message: {type: string}
