# A scheduler node. The keys are the flags of `weir server`; see `weir server --help`.

# Each node has its own name and address, and joins the others.
name: n1
advertise: n1.paris.example.org:7000
join:
  - n2.dublin.example.org:7000
  - n3.warsaw.example.org:7000

# The number of nodes in the cluster: 1, 3 or 5. A single node does not need `join`.
bootstrap-expect: 3

# With more nodes than datacentres: one node of each zone votes, and the others stand by.
# zone: paris
# standby: true

# The network between the nodes: `wan` for several datacentres, `default` for one.
profile: wan

# This node's files from `weir tls cert create`. The user weir must be able to read them.
tls-dir: /etc/weir/tls

data-dir: /var/lib/weir
log-json: true

# Port 7000 is for clients, workers and nodes, 7001 for metrics and health checks.
listen: "[::]:7000"
http-listen: "[::]:7001"
