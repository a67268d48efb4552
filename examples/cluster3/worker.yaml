# A build worker. The keys are the flags of `weir worker`; see `weir worker --help`.

# The file from `weir pool create --worker-cap`, with mode 0600, and the pool's name.
connect: /etc/weir/worker.cap
pool: linux

# How many builds can run at a time. Some builds take more than one slot.
slots: 8

# Run commands on this machine, as this user. For builds in containers, see allow-sandbox,
# allow-obuilder and docker. `weir worker check` says what works on this machine.
allow-command: true
job-user: weir-build

# Keep builds apart from each other and from this machine, as far as it allows.
isolate: true
# For clients that do not trust each other; see docs/security.md.
# teams: true

# Labels that builds can ask for with --label. The worker sets os, arch and others itself.
# label:
#   - gpu=yes

# Disk space for git clones and for logs that the cluster does not have yet, and the free
# space that the worker needs to start a build.
state-dir: /var/lib/weir-worker
work-dir: /var/lib/weir-work
git-cache-limit: 50GiB
spool-limit: 4GiB
min-free: 2GiB

metrics-listen: 127.0.0.1:7002
log-json: true
