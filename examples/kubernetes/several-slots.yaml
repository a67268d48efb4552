# Lets each worker run four builds at once, and keep them apart. See README.md.
- op: test
  path: /spec/template/spec/containers/0/args/4
  value: --slots=1
- op: replace
  path: /spec/template/spec/containers/0/args/4
  value: --slots=4
- op: add
  path: /spec/template/spec/containers/0/args/-
  value: --isolate
- op: add
  path: /spec/template/spec/containers/0/args/-
  value: --job-uids=70000-70999
- op: add # for namespaces and mounts; builds do not get it
  path: /spec/template/spec/containers/0/securityContext/capabilities/add/-
  value: SYS_ADMIN
- op: add # the default profile forbids mounts
  path: /spec/template/spec/containers/0/securityContext/appArmorProfile
  value: {type: Unconfined}
