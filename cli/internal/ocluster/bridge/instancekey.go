//go:build linux

package bridge

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"fmt"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd"
)

// All gateways with the same key give a worker the same instance key, so the cluster takes a move to
// another gateway for a restart. A new worker's key is derived from the gateway's key. A worker whose
// state directory has another key keeps it, and with it its leases, logs and cache hints. The other
// gateways find that key, encrypted, in one of the worker's labels.

const (
	keyLabel = "ocluster-key"
	tagBytes = 16 // with the key, this fills a label's 64 characters
)

// chooseInstanceKey sets the worker's instance key, and the label for it if it needs one.
func (q *queue) chooseInstanceKey(ctx context.Context, cfg *workerd.Config) error {
	key, err := q.fetchPublishedKey(ctx)
	if err == nil && key == nil {
		key, err = workerd.ReadInstanceKey(cfg.StateDir)
	}
	if err != nil {
		return err
	}
	cfg.InstanceKey = q.deriveSecret("instance key", nil)
	if key != nil && !bytes.Equal(key, cfg.InstanceKey) {
		cfg.InstanceKey = key
		cfg.Labels = append(cfg.Labels, keyLabel+"="+q.encryptKey(key))
	}
	return nil
}

// fetchPublishedKey returns the instance key from the worker's label, or nil.
func (q *queue) fetchPublishedKey(ctx context.Context) ([]byte, error) {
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
	for _, label := range view.GetWorker().GetLabels() {
		if label.Name == keyLabel {
			return q.decryptKey(label.Value), nil
		}
	}
	return nil, nil
}

// deriveSecret returns an HMAC that is specific to the gateway's key, this worker and a purpose.
func (q *queue) deriveSecret(purpose string, data []byte) []byte {
	return q.bridge.Key.DeriveSecret(fmt.Sprintf("%s %q %x", purpose, q.workerKey(), data))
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
