apiVersion: 1
providers:
  - {name: rekindle, type: file, options: {path: /etc/grafana/dashboards}}
