package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// maxKeys is the most pool keys that a worker's capability holds. Older keys decrypt the secrets of
// jobs that were submitted before a rotation.
const maxKeys = 8

func newPoolRotateKey(e *cmdenv.Env) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "rotate-key NAME --worker-cap FILE", Short: "Make a new key for the secrets of a pool's jobs",
		Long: "Make a new key for the secrets of a pool's jobs, or the first key of a pool that has none. The key is added " +
			"to the worker capability in FILE; only its public half is sent to the cluster. Then:\n\n" +
			"  1. Copy FILE to the workers, or add its keys to their own capabilities\n" +
			"     (weir cap derive --keys-from). Send each worker SIGHUP: it reads the file\n" +
			"     again and keeps its jobs. Until then, jobs with secrets for the new key\n" +
			"     wait.\n" +
			"  2. Add the new key's id to submit capabilities:\n" +
			"     weir cap derive CI.cap --pool-key NAME=ID --file NEW.cap\n" +
			"     Until then, weir submit refuses to send secrets, because it cannot tell a\n" +
			"     rotation from a compromised node.\n" +
			"  3. When no job with secrets for the old keys is waiting, remove these keys:\n" +
			"     weir cap derive --newest-key\n\n" +
			"A worker without the new key cannot read secrets that are sent from now on. To exclude a worker, revoke its " +
			"capability, rotate the key, and change the secrets that the worker has seen.",
		Example: "  weir pool rotate-key linux --worker-cap linux-worker.cap",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: completePools(e),
		RunE: func(c *cobra.Command, args []string) error {
			return e.WithClient(func(cl *client.Client) error { return rotateKey(e, c, cl, args[0], file) })
		},
	}
	c.Flags().StringVar(&file, "worker-cap", "",
		"`file` with a worker capability of the pool, from weir pool create; the new key is added to it")
	_ = c.MarkFlagRequired("worker-cap")
	return c
}

func rotateKey(e *cmdenv.Env, c *cobra.Command, cl *client.Client, pool, file string) error {
	card, keys, err := capfile.LoadWorkerCapability("--worker-cap", file, pool)
	if err != nil {
		return err
	}
	p, err := cl.Admin().GetPool(c.Context(), &pb.GetPoolRequest{Name: pool})
	if err != nil {
		return err
	}
	now := p.Config.GetRecipient()
	fresh, err := pendingOrNewKey(keys, now)
	if err != nil {
		return err
	}
	if now != "" && !slices.ContainsFunc(keys, func(k seal.Key) bool { return k.Recipient() == now }) {
		e.PrintStatus("%s does not contain the pool's current key %s: jobs with secrets for that key need workers that have it",
			file, seal.KeyID(now))
	}
	keys = slices.DeleteFunc(keys, func(k seal.Key) bool { return k.ID() == fresh.ID() })
	keys = append([]seal.Key{fresh}, keys...)
	keys = keys[:min(len(keys), maxKeys)]
	if card, err = capfile.WithKeys(keys...)(card); err != nil {
		return err
	}
	target, err := osfile.FindTarget(file)
	if err != nil {
		return cmdenv.UsageError("--worker-cap: %w", err)
	}
	if err := card.Save(target); err != nil {
		return err
	}
	update := &pb.UpdatePoolRequest{Name: pool, Config: &pb.PoolConfig{Recipient: fresh.Recipient()}}
	if _, err := cl.Admin().UpdatePool(c.Context(), update); err != nil {
		return fmt.Errorf("%w\nThe new key is in %s; run the same command again to continue with it", err, file)
	}
	e.PrintStatus("secrets of jobs in pool %s are now encrypted to key %s, which is in %s", pool, fresh.ID(), file)
	e.PrintStatus("next: copy %s to the workers and send them SIGHUP; "+
		"then run weir cap derive CI.cap --pool-key %s=%s --file NEW.cap for each submit capability", file, pool, fresh.ID())
	return nil
}

// pendingOrNewKey returns a new key, unless an interrupted rotation saved a key in the file without
// telling the cluster. In that case it returns the saved key. now is the pool's current public key.
func pendingOrNewKey(keys []seal.Key, now string) (seal.Key, error) {
	used := func(k seal.Key) bool { return k.Recipient() == now }
	at := slices.IndexFunc(keys, used)
	isFirstKeyPending := at < 0 && len(keys) == 1 && now == ""
	if at > 0 || isFirstKeyPending {
		return keys[0], nil
	}
	return seal.NewKey()
}
