package setup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/internal/text/shellquote"
)

// RemoveNode removes a node from the plan. If it was one of the original nodes, the first remaining
// node becomes the only entry of Nodes, and the rest move to Added. That way no node can bootstrap
// a new cluster, and every release can still read the plan.
func (p *Plan) RemoveNode(name string) {
	hasName := func(n Node) bool { return n.Name == name }
	delete(p.Logins, name)
	p.Added = slices.DeleteFunc(p.Added, hasName)
	p.Others = slices.DeleteFunc(p.Others, hasName)
	if !slices.ContainsFunc(p.Nodes, hasName) {
		return
	}
	rest := slices.DeleteFunc(p.AllNodes(), hasName)
	if len(rest) == 0 && len(p.Others) > 0 { // only nodes that were added by hand are left
		rest, p.Others = p.Others[:1], p.Others[1:]
	}
	if len(rest) > 0 {
		p.Nodes, p.Added = rest[:1:1], rest[1:]
	}
}

// RemoveWorker takes a worker out of the plan.
func (p *Plan) RemoveWorker(pool, name string) {
	p.Workers = slices.DeleteFunc(p.Workers, func(w PlannedWorker) bool { return w.Pool == pool && w.Name == name })
}

// AddWorker adds a worker to the plan. It replaces any entry that has the same ssh destination, or
// the same pool and name.
func (p *Plan) AddWorker(w PlannedWorker) {
	isReplaced := func(old PlannedWorker) bool {
		return old.Login == w.Login || (old.Pool == w.Pool && old.Name == w.Name)
	}
	at := slices.IndexFunc(p.Workers, isReplaced)
	if at < 0 {
		at = len(p.Workers)
	}
	p.Workers = slices.Insert(slices.DeleteFunc(p.Workers, isReplaced), at, w)
}

// The methods below use only the shell, or commands that every release has.

// IsServiceActive reports whether a service runs, or is starting or stopping.
func (r *Remote) IsServiceActive(s Service) (bool, error) {
	state, err := r.shell.Run("systemctl show --property ActiveState --value " + s.Unit)
	return state != "inactive" && state != "failed", err
}

// DisableService stops a service and keeps it from starting at boot. A worker first finishes its
// builds.
func (r *Remote) DisableService(s Service) error {
	_, err := r.shell.Run(fmt.Sprintf(`[ "$(systemctl show --property LoadState --value %[1]s)" != not-found ] || exit 0
systemctl disable --quiet %[1]s; systemctl stop %[1]s; systemctl reset-failed %[1]s 2>/dev/null || :`, s.Unit))
	return err
}

// ReadNodeID returns the id in the node's data directory, or "".
func (r *Remote) ReadNodeID() (string, error) {
	text, err := r.readFile(configDir + "/" + NodeConfig)
	if err != nil {
		return "", err
	}
	return r.readFile(cmp.Or(parseSettings([]byte(text))["data-dir"].Value, nodeDataDir) + "/node-id")
}

// deleteFunctions defines shell functions for the scripts that delete data. The function remove
// does not follow symbolic links, and skips any path that has a file system mounted at or below it.
// move_aside renames a configuration file instead of deleting it, because the operator may have
// edited it.
const deleteFunctions = `remove() {
	for path; do
		[ -e "$path" ] || [ -L "$path" ] || continue
		whole=$(readlink -f -- "$path" | sed 's/\\/\\134/g; s/ /\\040/g')
		if [ -L "$path" ] || ! cut -d ' ' -f 5 /proc/self/mountinfo | sed 's|.*|:&/|' | grep -qF -- ":$whole/"; then rm -rf --one-file-system -- "$path"; fi
	done
}
list_rest() {
	for dir; do ls -A -- "$dir" 2>/dev/null | grep -vx lost+found | head -n 5 | while read -r name; do echo "kept $dir/$name"; done; done
}
move_aside() { ! grep -qs '^# From weir setup' "$1" || mv -- "$1" "$1.removed"; }
`

// deleteNodeData is a script that deletes a node's data and keys. It runs weir server reset, so
// that the node's own release decides which files are its state. That command refuses if it finds
// foreign files among them.
const deleteNodeData = `if [ -e "$data/node-id" ] || [ -e "$data/stable.db" ]; then
	"$program" server reset --config ` + configDir + "/" + NodeConfig + ` --yes --force --delete >log 2>&1 || { tail -n 3 log; exit 1; }
fi
remove "$data/files" "$data"/before-reset-2???????T??????Z "$data/last-release" "$data/lock"
list_rest "$data"
[ ! -e ` + nodeEnvFile + ` ] || echo "kept ` + nodeEnvFile + `"
remove "$keys/node-key.pem" "$keys/gossip.key" "$keys/` + certFile + `" "$keys/` + caFile + `"
move_aside ` + configDir + "/" + NodeConfig

// DeleteNodeData deletes the data, snapshots and keys of a stopped node, and returns a list of the
// files that it has kept. The keys are deleted last, so that a rerun after an interruption still
// recognises the machine.
func (r *Remote) DeleteNodeData() (output string, err error) {
	text, err := r.readFile(configDir + "/" + NodeConfig)
	if err != nil {
		return "", err
	}
	settings := parseSettings([]byte(text))
	return r.shell.Run(fmt.Sprintf("program=%s data=%s keys=%s\n", shellquote.Word(cmp.Or(r.installed, "weir")),
		shellquote.Word(cmp.Or(settings["data-dir"].Value, nodeDataDir)),
		shellquote.Word(cmp.Or(settings["tls-dir"].Value, tlsDir))) + deleteFunctions + deleteBackups + deleteNodeData)
}

// deleteWorkerData is a script that deletes a worker's state files, and the files that
// docs/configuration.md says a worker may delete. It only deletes data in directories that have the
// marker file .weir-owned.
const deleteWorkerData = `if [ -f "$work/.weir-owned" ]; then
	for area in "$work/docker" "$work/obuilder" "$work/sandbox" "$work"; do
		[ ! -L "$area" ] || [ "$area" = "$work" ] || continue
		remove "$area"/attempt-[0-9]* "$area"/.weir-trash-[0-9]*
		[ "$area" = "$work" ] || { rm -f -- "$area/.weir-owned"; rmdir -- "$area" 2>/dev/null || :; }
	done
	remove "$work/weir-files" "$work/.weir-owned"
fi
if [ -f "$state/.weir-owned" ]; then
	for cache in git docker obuilder; do [ ! -f "$state/$cache/.weir-owned" ] || remove "$state/$cache"; done
	for name in spool journal remains.json update-error last-release cluster.json instance-key; do remove "$state/$name" "$state/$name.new"; done
	remove "$state/lock" "$state/.weir-owned"
fi
list_rest "$state" "$work"
remove ` + workerCap + " " + proxyFile + " " + proxyDropIn + `
systemctl daemon-reload
move_aside ` + WorkerConfigPath

// DeleteWorkerData deletes the data and the capability of a stopped worker, and lists what it has kept.
func (r *Remote) DeleteWorkerData() (output string, err error) {
	text, err := r.readFile(WorkerConfigPath)
	if err != nil {
		return "", err
	}
	settings := parseSettings([]byte(text))
	state := cmp.Or(settings["state-dir"].Value, WorkerState)
	return r.shell.Run(fmt.Sprintf("state=%s work=%s\n",
		shellquote.Word(state), shellquote.Word(cmp.Or(settings["work-dir"].Value, state+"-work"))) +
		deleteFunctions + deleteWorkerData)
}
