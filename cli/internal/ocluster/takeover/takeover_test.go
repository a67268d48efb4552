//go:build linux

package takeover

import (
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ocluster/gateway"
	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

// writeDatabase writes a scheduler's database and leaves its write-ahead log behind, like a killed
// scheduler.
func writeDatabase(t *testing.T, statements ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "scheduler of 2024.db")
	db, err := sql.Open("sqlite", file)
	testenv.Must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(1)
	for _, s := range append([]string{
		"PRAGMA journal_mode=WAL",
		"CREATE TABLE sturdy_refs (hash BLOB, type TEXT, args BLOB, created DATETIME, PRIMARY KEY (hash))",
		"CREATE TABLE cached (pool TEXT, cache_hint TEXT, worker TEXT, created DATETIME)",
		"CREATE TABLE pool_user_rate (pool TEXT, user TEXT, rate REAL)",
		"CREATE TABLE workers (pool TEXT, id TEXT, paused BOOLEAN)",
	}, statements...) {
		if _, err := db.Exec(s); err != nil {
			t.Fatalf("%s: %v", s, err)
		}
	}
	return file
}

func TestImport(t *testing.T) {
	const clientID = "twenty bytes of noise"
	hash := sha256.Sum256([]byte(clientID))
	file := writeDatabase(t, "INSERT INTO workers VALUES ('linux', 'w1', 0), ('linux', 'w2', 1)", "INSERT INTO cached VALUES ('arm', 'h', 'a1', '')",
		"INSERT INTO pool_user_rate VALUES ('linux', 'ci', 12.5), ('linux', 'gone', 3)",
		"INSERT INTO sturdy_refs VALUES (x'"+hexOf(hash[:])+"', 'ocluster-client', x'"+hexOf([]byte("ci"))+"', '')")
	setup, err := Read(file, []string{"windows"})
	if err != nil || !slices.Equal(setup.Pools, []string{"arm", "linux", "windows"}) || len(setup.Problems()) > 0 {
		t.Fatalf("%+v, %v", setup, err)
	}
	c := clustertest.Start(t, clustertest.Options{Nodes: 1})
	key, err := identity.Load(filepath.Join(t.TempDir(), "key.pem"))
	testenv.Must(t, err)
	admin := c.Client(c.Admin)
	var ids *IDs
	idsFile := filepath.Join(t.TempDir(), "missing", "ids.json")
	for range 2 { // the second time changes nothing
		if ids, err = LoadIDs(idsFile); err != nil {
			t.Fatal(err)
		}
		m := Import{Setup: setup, Key: key, Cluster: admin, Home: c.Admin, IDs: ids, Logf: t.Logf}
		testenv.Must(t, m.Run(t.Context()))
	}
	caps, err := admin.Admin().ListCapabilities(t.Context(), &pb.ListCapabilitiesRequest{})
	if err != nil || len(caps.Capabilities) != 1+3+1+1 {
		t.Errorf("%v, %v", caps, err)
	}
	workers, err := admin.Admin().ListWorkers(t.Context(), &pb.ListWorkersRequest{Pool: "linux"})
	if err != nil || len(workers.Workers) != 1 || workers.Workers[0].Name != "w2" || workers.Workers[0].Pause == nil {
		t.Errorf("%v, %v", workers, err)
	}
	clients, err := admin.Admin().ListClients(t.Context(), &pb.ListClientsRequest{})
	if err != nil || len(clients.Clients) != 1 || clients.Clients[0].Pools[0].Rate != 12.5 {
		t.Errorf("%v, %v", clients, err)
	}
	pool, err := admin.Admin().GetPool(t.Context(), &pb.GetPoolRequest{Name: "linux"})
	testenv.Must(t, err)
	if _, err := loadSealKeys(ids.WorkerFile("linux"), pool.Config.Recipient); err != nil {
		t.Errorf("weir's workers cannot open secrets: %v", err)
	}
	// OCluster's ids now stand for weir's capabilities.
	table, err := ids.Table()
	testenv.Must(t, err)
	for id, kind := range map[string]string{clientID: "submit", key.ServiceID("admin"): "admin", key.ServiceID("pool-arm"): "worker"} {
		card, err := gateway.ParseObjectID(table[sha256.Sum256([]byte(id))], c.Admin)
		if err != nil || card.Param(capability.ParamKind) != kind {
			t.Errorf("%s: %v, %v", kind, card, err)
			continue
		}
		if kind == "worker" {
			continue
		}
		cl, err := client.New(card, client.Options{})
		testenv.Must(t, err)
		if _, err := cl.Admin().ListPools(t.Context(), &pb.ListPoolsRequest{}); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
		cl.Close()
	}
}

func TestImportIntoAPoolThatExists(t *testing.T) {
	must := func(err error) {
		t.Helper()
		testenv.Must(t, err)
	}
	c := clustertest.Start(t, clustertest.Options{Nodes: 1})
	secret, err := seal.NewKey()
	must(err)
	worker, err := c.NewPool("linux", &pb.PoolConfig{Recipient: secret.Recipient()}).With(capability.ParamKey, secret.Reveal())
	must(err)
	ids, err := LoadIDs(filepath.Join(t.TempDir(), "ids.json"))
	must(err)
	m := Import{Setup: &Setup{Pools: []string{"linux"}}, Cluster: c.Client(c.Admin), Home: c.Admin, IDs: ids, Logf: t.Logf}
	if err := m.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "copy its worker capability to") {
		t.Fatalf("without the pool's key: %v", err)
	}
	must(worker.Save(ids.WorkerFile("linux")))
	must(m.Run(t.Context()))
	card, err := gateway.ParseObjectID(ids.findEntry("workers of pool linux").ID, c.Admin)
	must(err)
	if card.Param(capability.ParamKey) != secret.Reveal() {
		t.Error("OCluster's workers lack the pool's key")
	}
}

func TestImportNamesAClientThatExists(t *testing.T) {
	c := clustertest.Start(t, clustertest.Options{Nodes: 1})
	c.NewClient("ci")
	ids, err := LoadIDs(filepath.Join(t.TempDir(), "ids.json"))
	testenv.Must(t, err)
	key, err := identity.Load(filepath.Join(t.TempDir(), "key.pem"))
	testenv.Must(t, err)
	var named []any
	m := Import{Setup: &Setup{Clients: []Client{{Name: "ci"}, {Name: "new"}}}, Key: key, Cluster: c.Client(c.Admin), Home: c.Admin, IDs: ids,
		Logf: func(_ string, args ...any) { named = append(named, args...) }}
	for range 2 { // the second time, both clients are the import's own
		testenv.Must(t, m.Run(t.Context()))
	}
	if !slices.Equal(named, []any{"ci"}) {
		t.Errorf("the import names %v", named)
	}
}

func hexOf(b []byte) string { return hex.EncodeToString(b) }

func TestProblemsListsInvalidSetup(t *testing.T) {
	setup, err := Read(writeDatabase(t, "INSERT INTO workers VALUES ('linux x86', 'w_', 0)",
		"INSERT INTO sturdy_refs VALUES (x'"+strings.Repeat("00", 32)+"', 'ocluster-client', x'"+hexOf([]byte("ann@example.org"))+"', '')",
		"INSERT INTO pool_user_rate VALUES ('linux x86', 'ann@example.org', 0)"), nil)
	testenv.Must(t, err)
	all := setup.Problems()
	for i, want := range []string{`pool name "linux x86"`, `worker name "w_"`, `client name "ann@example.org"`, "rate 0"} {
		if i >= len(all) || !strings.Contains(all[i].Error(), want) {
			t.Errorf("problem %d of %v is not %s", i, all, want)
		}
	}
	if _, err := Read("/nowhere/scheduler.db", nil); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Error(err)
	}
}
