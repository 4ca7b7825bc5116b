# Example rules on events, in LogQL, for vmalert. Change the streams, fields and thresholds to yours: docs/alerts.md.
#
# Give every group both params. Without `by`, an event that arrives late never fires a rule. Without `strict`, a rule
# that may not read its stream stays green. Keep each range at two intervals or more, and group by nothing secret.
groups:
  - name: recent-events
    interval: 1m
    params: {by: [arrival], strict: ["true"]}
    rules:
      - alert: UserRefusedOften
        expr: sum by (user) (count_over_time({stream="audit"} | json | status=~"401|403" [5m])) >= 5
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.user }} was refused {{ $value }} times in five minutes"

      # 16 digits that begin like a Visa or Mastercard number. The check digit is not tested, so some ids match, too.
      - alert: CardNumberLogged
        expr: >-
          sum by (stream) (count_over_time({stream=~"audit|app"}
          |~ `(^|[^\w.])(4\d{3}|5[1-5]\d\d)(\d{12}|( \d{4}){3}|(-\d{4}){3})\b` [5m]))
        labels:
          severity: warning
        annotations:
          summary: "The stream {{ $labels.stream }} got {{ $value }} events with something like a card number"

  # Each evaluation counts six hours of events, so this group runs less often.
  - name: silent-hosts
    interval: 5m
    params: {by: [arrival], strict: ["true"]}
    rules:
      - alert: HostSilent
        expr: >-
          sum by (host) (count_over_time({stream="app"} | json | host!="" [6h]))
          unless sum by (host) (count_over_time({stream="app"} | json [30m]))
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.host }} has sent no event for 30 minutes; this alert ends after six hours in any case"
