global: {scrape_interval: 2s, evaluation_interval: 2s}
rule_files: [rules.yml]
scrape_configs:
  - job_name: rekindle
    static_configs:
      - targets: ["redis-master:9121", "redis-replica-1:9121", "redis-replica-2:9121", "sentinel-1:9121", "sentinel-2:9121", "sentinel-3:9121"]
        labels: {group: mymaster}
