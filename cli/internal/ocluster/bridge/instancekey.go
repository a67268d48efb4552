//go:build linux

package bridge

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd"
)

// All gateways with the same key give a worker the same instance key, so the cluster takes a move to
// another gateway for a restart. A new worker's key is derived from the gateway's key. A worker whose
// state directory has another key keeps it, and with it its leases, logs and cache hints. One of the
// worker's labels tells the other gateways which key is in use: it holds that key, encrypted, or says
// that the key is derived.

const (
	keyLabel     = "ocluster-key"
	derivedLabel = "derived"
	tagBytes     = 16 // with the key, this fills a label's 64 characters
)

// chooseInstanceKey sets the worker's instance key, and the label for it.
func (q *queue) chooseInstanceKey(ctx context.Context, cfg *workerd.Config) error {
	known, err := q.fetchWorker(ctx)
	if err != nil {
		return err
	}
	key := q.findKeyInUse(known)
	if key == nil {
		if key, err = workerd.ReadInstanceKey(cfg.StateDir); err != nil {
			return err
		}
	}
	label := derivedLabel
	cfg.InstanceKey = q.deriveInstanceKey()
	if key != nil && !bytes.Equal(key, cfg.InstanceKey) {
		cfg.InstanceKey = key
		label = q.encryptKey(key)
	}
	cfg.Labels = append(cfg.Labels, keyLabel+"="+label)
	return nil
}

// fetchWorker returns the cluster's record of the worker, or nil.
func (q *queue) fetchWorker(ctx context.Context) (*pb.Worker, error) {
	cl, err := q.bridge.dialCluster(q.bridge.Home)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	view, err := cl.Admin().ShowWorker(ctx, &pb.ShowWorkerRequest{Pool: q.pool, Name: q.name, Limit: 1})
	switch {
	case err == nil, client.Reason(err) == reason.NotFound:
	case client.Refused(err):
		q.bridge.Logger.Warn("cannot look up a worker, so taking it over from another gateway may be slow: give --connect a read capability",
			"pool", q.pool, "name", q.name, "error", client.Message(err))
	default:
		return nil, q.handleClusterError(err)
	}
	return view.GetWorker(), nil
}

// findKeyInUse returns the instance key that a worker has last registered with, or nil if its record
// does not say.
func (q *queue) findKeyInUse(known *pb.Worker) []byte {
	for _, label := range known.GetLabels() {
		switch {
		case label.Name != keyLabel:
		case label.Value == derivedLabel:
			return q.deriveInstanceKey()
		default:
			return q.decryptKey(label.Value)
		}
	}
	// Gateways of 0.10.0 set no label for a derived key.
	if semver.MajorMinor("v"+strings.TrimPrefix(known.GetVersion(), "v")) == "v0.10" {
		return q.deriveInstanceKey()
	}
	return nil
}

func (q *queue) deriveInstanceKey() []byte { return q.deriveSecret("instance key", nil) }

// deriveSecret returns an HMAC that is specific to the gateway's key, this worker and a purpose.
func (q *queue) deriveSecret(purpose string, data []byte) []byte {
	return q.bridge.Key.DeriveSecret(stablefmt.Sprintf("%s %q %x", purpose, q.workerKey(), data))
}

// encryptKey uses the SIV construction, since a label has no room for a nonce: the key's authentication
// tag also selects the key stream.
func (q *queue) encryptKey(key []byte) string {
	tag := q.deriveSecret("tag", key)[:tagBytes]
	return base64.RawURLEncoding.EncodeToString(append(tag, q.applyKeyStream(tag, key)...))
}

// decryptKey returns nil unless text comes from encryptKey, for this worker and the same gateway key.
func (q *queue) decryptKey(text string) []byte {
	box, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(box) != tagBytes+sha256.Size {
		return nil
	}
	tag := box[:tagBytes]
	key := q.applyKeyStream(tag, box[tagBytes:])
	if !hmac.Equal(tag, q.deriveSecret("tag", key)[:tagBytes]) {
		return nil
	}
	return key
}

func (q *queue) applyKeyStream(tag, text []byte) []byte {
	stream := q.deriveSecret("key stream", tag)
	subtle.XORBytes(stream, stream, text)
	return stream
}
