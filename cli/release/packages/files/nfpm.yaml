# The packages' description for nfpm, which runs in a directory with these files.
name: weir
version: ${WEIR_VERSION}
arch: ${WEIR_ARCH}
section: devel
maintainer: weir <https://github.com/weirbuild/weir>
homepage: https://github.com/weirbuild/weir
description: |-
  highly available build cluster
  weir runs builds on a cluster of workers. This package contains the client, the
  scheduler node and the worker. It does not start them: see
  weir setup --help.
recommends: [git, git-lfs, runc, slirp4netns]
overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [shadow-utils]
rpm:
  summary: Highly available build cluster
  buildhost: localhost
scripts:
  postinstall: postinst.sh
  preremove: prerm.sh
  postremove: postrm.sh
contents:
  - {src: weir, dst: /usr/bin/weir, file_info: {mode: 0755}}
  - {src: weir-server.service, dst: /usr/lib/systemd/system/weir-server.service}
  - {src: weir-worker.service, dst: /usr/lib/systemd/system/weir-worker.service}
  - {src: weir-web.service, dst: /usr/lib/systemd/system/weir-web.service}
  - {dst: /usr/share/weir, type: dir}
  - {src: node.yaml, dst: /usr/share/weir/node.yaml}
  - {src: worker.yaml, dst: /usr/share/weir/worker.yaml}
  - {src: web.yaml, dst: /usr/share/weir/web.yaml}
  - {src: "man/*.gz", dst: /usr/share/man/man1}
  - {src: doc, dst: /usr/share/doc/weir, type: tree}
  - {src: weir.bash, dst: /usr/share/bash-completion/completions/weir}
  - {src: weir.fish, dst: /usr/share/fish/vendor_completions.d/weir.fish}
  - {src: weir.zsh, dst: /usr/share/zsh/vendor-completions/_weir, packager: deb}
  - {src: weir.zsh, dst: /usr/share/zsh/site-functions/_weir, packager: rpm}
  - {src: needrestart.conf, dst: /etc/needrestart/conf.d/weir.conf, type: config, packager: deb}
