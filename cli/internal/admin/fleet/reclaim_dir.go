package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/mtls"
)

// A reclaim (weir setup reclaim) regains control of a running cluster whose cluster directory was lost or
// stolen. That directory has the CA's key, the admin capability and the plan: the list of the cluster's nodes
// and workers. This file builds a new directory from what the nodes have.
//
// A reclaim can take several runs, so the directory is written in this order:
//  1. reclaimFile, which marks the directory as that of a reclaim.
//  2. A new CA, with a ca.pem that also trusts the old CAs, and a certificate for each node.
//  3. The plan. Machines are changed only after it is saved, so from then on the new CA must be kept.
//  4. The nodes' files for weir setup apply.

// reclaimFile records the progress of weir setup reclaim in the cluster directory. It exists from
// the first run until the old CA is retired and all workers have the new CA.
const reclaimFile = "reclaim.json"

// reclaimState is the content of reclaimFile. It has no secrets.
type reclaimState struct {
	Format   int    `json:"weir_reclaim"` // reclaimFormat; 0 if there is no file, so that no reclaim has begun here
	OldTrust string `json:"old_trust"`    // the nodes' ca.pem before the reclaim

	Made         map[string]string `json:"made,omitempty"`           // ids of the capabilities that the reclaim has created, by file name
	HadExpired   bool              `json:"had_expired,omitempty"`    // a node's certificate had expired, so all are replaced at once
	IsStolen     bool              `json:"stolen,omitempty"`         // this or an earlier run had --stolen, and the user has confirmed it
	HasGossipKey bool              `json:"has_gossip_key,omitempty"` // a new gossip key has been created

	LeftOut   []string `json:"left_out,omitempty"`  // POOL/NAME of the workers that the last run did not reach
	Strangers []string `json:"strangers,omitempty"` // POOL/NAME of the workers that the user has said are not theirs
	// the old CA is retired; only the workers in LeftOut still need the new CA
	HasRetiredCA bool `json:"has_retired_ca,omitempty"`
}

const reclaimFormat = 1

// readReclaimState reads reclaimFile. It returns an empty state if the file does not exist.
func (d clusterDir) readReclaimState() (state reclaimState, err error) {
	text, err := osfile.ReadSmall(d.joinPath(reclaimFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return state, nil
	case err != nil:
		return state, err
	case json.Unmarshal(text, &state) != nil || state.Format != reclaimFormat:
		return state, fmt.Errorf("%s is damaged, or from a newer release: run `weir setup reclaim` with a new --dir", d.joinPath(reclaimFile))
	}
	return state, nil
}

// openDirectory checks that the directory is empty or belongs to an unfinished reclaim, and reads that
// reclaim's state. It refuses any other directory, because its keys may be the ones that were stolen.
func (r *reclaimer) openDirectory(ctx context.Context) (err error) {
	r.state, err = r.dir.readReclaimState()
	// isInUse means that a plan in the directory belongs to a cluster in normal use, not to a reclaim that
	// this run may continue. That is so if no reclaim has begun here. It is also so if the old CA is retired
	// and the command line has --stolen: the only CA left to steal is then this directory's own.
	isInUse := r.state.Format == 0 || (r.state.HasRetiredCA && r.isStolen)
	switch {
	case err != nil:
		return err
	case isInUse && hasFile(r.dir.planFile()):
		return fmt.Errorf("%s is a cluster's directory already: to replace it, move it away, or name a new one with --dir", r.dir)
	case r.state.Format == 0:
		return r.dir.checkIsEmpty()
	}

	// Continue the earlier reclaim. A node of this cluster may trust the old CAs, the new one, or both.
	if err := r.lockDirectory(ctx); err != nil {
		return err
	}
	r.pins = slices.Concat(setup.PinsOf([]byte(r.state.OldTrust)), r.listTrustedPins())
	return nil
}

func (r *reclaimer) lockDirectory(ctx context.Context) error {
	unlock, err := r.dir.lockDir(ctx)
	if err == nil {
		r.unlock = unlock
	}
	return err
}

func (r *reclaimer) saveState() error {
	text, err := json.MarshalIndent(r.state, "", "  ")
	if err != nil {
		return err
	}
	return mtls.WriteSecret(r.dir.joinPath(reclaimFile), text)
}

// listTrustedPins returns the pins of the CAs in the directory's ca.pem: the new CA, and the old
// CAs until they are retired.
func (r *reclaimer) listTrustedPins() []mtls.Pin {
	// Ignore the error: the steps that need this file report it.
	trust, _ := osfile.ReadSmall(r.dir.joinPath("tls", tlsdir.CAFile))
	return setup.PinsOf(trust)
}

// writeDirectory creates the new CA, and writes all the files that weir setup plan would, except
// the workers' capability.
func (r *reclaimer) writeDirectory(ctx context.Context) (err error) {
	if r.state.Format == 0 { // this is the first run
		if err := r.beginDirectory(ctx); err != nil {
			return err
		}
	}
	r.plan, err = r.dir.readPlan()
	if errors.Is(err, fs.ErrNotExist) {
		// Without a plan, no machine has been changed yet, so it is safe to create a new CA.
		err = r.createCA()
	}
	if err != nil {
		return err
	}
	r.ca, err = tlsdir.LoadCA(r.dir.joinPath("tls"))
	if err != nil {
		return err
	}
	r.pins = append(r.pins, mtls.Fingerprint(r.ca.Cert))
	for _, n := range r.nodes {
		if err := r.addToPlan(n); err != nil {
			return n.describeError(err)
		}
	}
	// savePlan writes only the plan's own file.
	if err := r.dir.savePlan(r.plan); err != nil {
		return err
	}
	return r.writeNodeFiles()
}

// beginDirectory creates and locks the directory, and records in reclaimFile which CAs the nodes trust now.
func (r *reclaimer) beginDirectory(ctx context.Context) error {
	if err := owndir.MakeForKeys(string(r.dir)); err != nil {
		return err
	}
	if err := r.lockDirectory(ctx); err != nil {
		return err
	}
	// Check again under the lock, because another run may have filled the directory in the
	// meantime.
	if err := r.dir.checkIsEmpty(); err != nil {
		return err
	}
	r.state.Format = reclaimFormat
	var trusts [][]byte
	for _, n := range r.nodes {
		trusts = append(trusts, n.old.Trust)
	}
	r.state.OldTrust = string(setup.MergeTrust(trusts...))
	return r.saveState()
}

// createCA creates the new CA, and builds r.plan from the nodes' settings. It copies the nodes'
// existing gossip key into the directory.
func (r *reclaimer) createCA() (err error) {
	var settings []setup.NodeSettings
	for _, n := range r.nodes {
		settings = append(settings, n.settings)
	}
	r.plan, err = setup.PlanOfNodes(settings)
	if err != nil {
		return err
	}
	dir := r.dir.joinPath("tls")
	if err := os.RemoveAll(dir); err != nil { // Remove any files that an interrupted run has left.
		return err
	}
	if err := tlsdir.CreateCA(dir, "weir", caTerm); err != nil {
		return err
	}
	own, err := mtls.ReadTrust(filepath.Join(dir, tlsdir.CAFile))
	if err != nil {
		return err
	}
	if err := mtls.WriteSecret(filepath.Join(dir, tlsdir.CAFile), setup.MergeTrust(own, []byte(r.state.OldTrust))); err != nil {
		return err
	}
	if key := settings[0].GossipKey; key != "" {
		return mtls.WriteSecret(filepath.Join(dir, tlsdir.GossipFile), []byte(key))
	}
	return nil
}

// addToPlan records a node and its ssh destination in the plan, and gives the node a certificate in the
// directory, as for a new machine. A plan that createCA has just built has the node already. The plan of an
// earlier run lacks it if that run did not name it.
func (r *reclaimer) addToPlan(n *reclaimedNode) error {
	if _, _, err := r.plan.FindOrAddNode(n.node.Name + "=" + n.node.Address()); err != nil {
		return err
	}
	if r.plan.Logins == nil {
		r.plan.Logins = map[string]string{}
	}
	r.plan.Logins[n.node.Name] = n.login
	if _, err := r.dir.assembleNodeFile(r.plan, *n.node); err == nil { // an earlier run has created the node's keys
		return nil
	}
	return tlsdir.CreateCert(r.dir.joinPath("tls"), r.dir.tlsDir(*n.node), n.makeRequest())
}

// writeNodeFiles updates each node's copies of ca.pem and gossip.key in the directory, including
// the copies in the files for weir setup apply.
func (r *reclaimer) writeNodeFiles() error {
	for _, name := range []string{tlsdir.CAFile, tlsdir.GossipFile} {
		text, err := osfile.ReadSmall(r.dir.joinPath("tls", name))
		if err != nil {
			return err
		}
		for _, n := range r.plan.AllNodes() {
			if err := mtls.WriteSecret(filepath.Join(r.dir.tlsDir(n), name), text); err != nil {
				return err
			}
		}
	}
	// In a directory that has its plan, writeKeysAndNodeFiles only rewrites the files for weir setup apply.
	return r.dir.writeKeysAndNodeFiles(r.plan)
}
