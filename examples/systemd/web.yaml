# /etc/weir/web.yaml: the web pages. Each key is a flag of weir web.

# From "weir cap create read". The user weir-web must be able to read it.
connect: /etc/weir/web.cap

# The address at which visitors find the pages: that of your proxy with TLS, such as
# https://ci.example.org. The one below works on this machine and through an SSH tunnel.
base-url: http://localhost:7080
listen: 127.0.0.1:7080

# Visitors sign in with a capability. To let everyone read jobs, logs and artifacts:
# public-jobs: true
