# Alerts for Prometheus, with prom-client and with OpenTelemetry. Load this file by `rule_files`.
#
# A series may begin with its first event, for which `increase` shows nothing. So the rules for single events also fire for a
# series that is above zero and did not exist five minutes ago.
groups:
  - name: quorlock
    rules:
      - alert: LockLost
        expr: >
          sum by (job, redlock, reason) (
            increase(quorlock_locks_lost_total{reason!="closed"}[5m]) > 0
            or quorlock_locks_lost_total{reason!="closed"} > 0
              unless last_over_time(quorlock_locks_lost_total{reason!="closed"}[5m] offset 5m)
          )
      - alert: LockQuorumUnavailable
        expr: >
          sum by (job, redlock) (
            increase(quorlock_acquire_seconds_count{outcome="unavailable"}[5m]) > 0
            or quorlock_acquire_seconds_count{outcome="unavailable"} > 0
              unless last_over_time(quorlock_acquire_seconds_count{outcome="unavailable"}[5m] offset 5m)
          )
      - alert: LockKeyTaken # the key of a lock holds something else, so no call can acquire it
        expr: >
          sum by (job, redlock) (
            increase(quorlock_acquire_seconds_count{outcome="foreign"}[5m]) > 0
            or quorlock_acquire_seconds_count{outcome="foreign"} > 0
              unless last_over_time(quorlock_acquire_seconds_count{outcome="foreign"}[5m] offset 5m)
          )
      - alert: LockNodeDown # of three servers, one more failure stops all locks
        expr: min by (job, redlock, node) (quorlock_node_up) == 0
        for: 2m
      - alert: LockRenewalsLate # locks were nearly lost: the servers, the network or the process were slow
        expr: >
          sum by (job, redlock) (
            increase(quorlock_renewals_late_total[5m]) > 0
            or quorlock_renewals_late_total > 0
              unless last_over_time(quorlock_renewals_late_total[5m] offset 5m)
          )
      - alert: LockForgotten # a section does not end. Choose a limit above your longest one
        expr: max by (job, redlock) (quorlock_oldest_lock_seconds) > 300
      - alert: LockOtherNodes # processes that use other servers may hold the same lock
        expr: max by (job, redlock) (quorlock_other_nodes) > 0
        for: 30m
      - alert: LockNoLeader # all candidates stand by, or none is left of those that there were in the last day
        expr: >
          max by (job, redlock, election) (quorlock_leader) == 0
          or 0 * max by (job, redlock, election) (max_over_time(quorlock_leader[1d]))
            unless max by (job, redlock, election) (quorlock_leader)
        for: 2m
      - alert: LockContention # calls fail because others hold the lock for too long
        expr: >
          sum by (job, redlock) (rate(quorlock_acquire_seconds_count{outcome="contended"}[5m]))
          / sum by (job, redlock) (rate(quorlock_acquire_seconds_count{outcome!="skipped"}[5m])) > 0.2
        for: 10m
