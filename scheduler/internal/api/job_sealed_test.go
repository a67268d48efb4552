package api

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

func TestSealedSecrets(t *testing.T) {
	key, err := seal.NewKey()
	testenv.Must(t, err)
	for name, c := range map[string]struct {
		change func(*pb.SealedSecrets)
		want   string
	}{
		"good":      {func(*pb.SealedSecrets) {}, ""},
		"no box":    {func(s *pb.SealedSecrets) { s.Box = nil }, "are 0 bytes"},
		"large":     {func(s *pb.SealedSecrets) { s.Box = make([]byte, seal.MaxBox+1) }, "bytes, want 1 to"},
		"no ids":    {func(s *pb.SealedSecrets) { s.Ids = nil }, "0 sealed secrets"},
		"many":      {func(s *pb.SealedSecrets) { s.Ids = make([]string, seal.MaxSecrets+1) }, "33 sealed secrets"},
		"unsorted":  {func(s *pb.SealedSecrets) { s.Ids = []string{"b", "a"} }, "not sorted"},
		"twice":     {func(s *pb.SealedSecrets) { s.Ids = []string{"a", "a"} }, "contain duplicates"},
		"odd id":    {func(s *pb.SealedSecrets) { s.Ids = []string{"../a"} }, "secret id"},
		"no key id": {func(s *pb.SealedSecrets) { s.Key = "" }, "key id"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := validSpec()
			testenv.Must(t, seal.Seal(key.Recipient(), "p", spec, map[string][]byte{"a": []byte("1"), "b": []byte("2")}))
			c.change(spec.Sealed)
			checkError(t, validateSpec(spec), c.want)
		})
	}
	for text, good := range map[string]bool{"": true, key.Recipient(): true, key.Recipient() + "q": false, strings.ToUpper(key.Recipient()): false} {
		if err := checkRecipient(&pb.PoolConfig{Recipient: text}); (err == nil) != good {
			t.Errorf("recipient %q: %v", text, err)
		}
	}
}

// A repeated submit encrypts its secrets again, perhaps to a rotated key, and still counts as the
// same submit. With an additional secret, it counts as a different submit.
func TestRepeatedSealIsTheSameSubmit(t *testing.T) {
	digest := func(secrets map[string][]byte) [32]byte {
		t.Helper()
		key, err := seal.NewKey()
		testenv.Must(t, err)
		spec := validSpec()
		testenv.Must(t, seal.Seal(key.Recipient(), "p", spec, secrets))
		text, err := marshal.Marshal(seal.WithoutBox(spec))
		testenv.Must(t, err)
		sum, err := digestOf(spec, text)
		testenv.Must(t, err)
		return sum
	}
	one := map[string][]byte{"a": []byte("1")}
	first := digest(one)
	if digest(one) != first {
		t.Error("sealed again, it is another submit")
	}
	if first == digest(map[string][]byte{"a": []byte("1"), "b": []byte("2")}) {
		t.Error("with one secret more it is the same submit")
	}
}
