site_name: znoded
site_dir: build/site
use_directory_urls: false
strict: true
hooks: [docs/site_links.py]
exclude_docs: |
  *.py
  __pycache__/
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, search.highlight]
plugins:
  - search
markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
nav:
  - Start:
      - index.md
      - start/tutorial.md
      - start/comparison.md
      - start/platforms.md
      - start/concepts.md
  - Develop:
      - develop/usage-policy.md
      - develop/sessions.md
      - develop/fencing.md
      - In Python:
          - develop/locks.md
          - develop/shards.md
          - develop/configuration.md
          - develop/service-discovery.md
          - develop/testing.md
      - In Java:
          - develop/java.md
      - Further reading:
          - develop/whole-service.md
          - develop/history.md
  - Migrate:
      - migrate/one-command.md
      - migrate/kafka-hbase-hadoop.md
      - migrate/live.md
      - migrate/offline.md
  - Operate:
      - Set up:
          - operate/cluster.md
          - operate/changes.md
          - operate/running.md
          - operate/systemd.md
          - operate/containers.md
          - operate/kubernetes.md
      - Secure:
          - operate/security.md
          - operate/mutual-tls.md
          - operate/peer-certificates.md
          - operate/kerberos.md
          - operate/tenants.md
      - Maintain:
          - operate/resizing.md
          - operate/upgrades.md
          - operate/backup-and-restore.md
          - operate/scheduled-backups.md
          - operate/failover-drill.md
      - Scale:
          - operate/scaling.md
          - operate/workers.md
          - operate/proxies.md
          - operate/several-cells.md
          - operate/moving-tenants.md
      - Monitor:
          - operate/monitoring.md
          - operate/web-page.md
          - operate/logging.md
      - Repair:
          - operate/incidents.md
          - operate/network-faults.md
          - operate/slow-members.md
          - operate/disk-failures.md
          - operate/healing.md
          - operate/copies.md
          - operate/disaster-recovery.md
  - Reference:
      - General:
          - reference/guarantees.md
          - reference/limits.md
          - reference/performance.md
          - reference/glossary.md
      - Clients:
          - reference/command-line.md
          - reference/http-api.md
          - reference/python.md
          - reference/java.md
          - reference/public-api.md
          - reference/distributions.md
          - reference/sessions.md
          - reference/locks.md
          - reference/guards.md
          - reference/discovery.md
          - reference/history.md
          - reference/testing.md
      - ZooKeeper:
          - reference/compatibility.md
          - reference/zoo-cfg.md
          - reference/migration.md
      - Servers:
          - reference/configuration.md
          - reference/cluster-file.md
          - reference/without-init.md
          - reference/process.md
          - reference/admin-routes.md
          - reference/authentication.md
          - reference/membership.md
          - reference/backups.md
          - reference/upgrade-notes.md
          - reference/container-image.md
          - reference/kubernetes.md
      - Scale:
          - reference/workers.md
          - reference/proxies.md
          - reference/cells.md
          - reference/tenant-policies.md
          - reference/tenant-moves.md
      - Faults:
          - reference/troubleshooting.md
          - reference/runbooks.md
          - reference/metrics.md
          - reference/log-events.md
          - reference/peer-links.md
          - reference/storage-faults.md
  - Internals:
      - internals/architecture.md
      - internals/raft.md
      - internals/simulation-limits.md
      - internals/start.md
      - internals/consistency-checks.md
      - internals/protocol.md
      - internals/common-changes.md
      - internals/test-tools.md
