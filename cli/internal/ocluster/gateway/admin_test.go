//go:build linux

package gateway_test

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/gateway"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// nameParams returns parameters whose first field is a name.
func nameParams(name string, data int, more func(capnp.Builder)) vat.Payload {
	return vat.Payload{Data: data, Pointers: 2, Fill: func(b capnp.Builder) {
		b.SetText(0, name)
		if more != nil {
			more(b)
		}
	}}
}

// progressRecorder collects the lines sent to a Progress object.
type progressRecorder struct{ lines chan string }

func (r progressRecorder) Released() { close(r.lines) }

func (r progressRecorder) Call(c *vat.Call) vat.Work {
	r.lines <- c.Params.Pointer(0).Text()
	return vat.Done(vat.Payload{}, nil)
}

func TestAdmin(t *testing.T) {
	w := startFixture(t, 2)
	card, err := w.cluster.Admin.With(capability.ParamKind, "admin")
	w.must(err)
	c := w.dialClient(gateway.ObjectID(card))
	list := func(r *vat.Ref, of uint64, method uint16) (names []string) {
		w.must(r.Call(t.Context(), of, method, vat.Payload{}, func(r *vat.Results) { names = r.Content.Struct().Pointer(0).Texts() }))
		return names
	}
	admin := c.boot.Ref()
	if pools := list(admin, schema.Admin, schema.AdminPools); !slices.Equal(pools, []string{"p"}) {
		t.Errorf("pools %q", pools)
	}
	// A new client can save its capability, and use it.
	added := admin.Ask(schema.Admin, schema.AdminAddClient, nameParams("new", 0, nil))
	var saved string
	w.must(added.Ref(0).Call(t.Context(), schema.Persistent, schema.Save, vat.Payload{}, func(r *vat.Results) { saved = r.Content.Struct().Pointer(0).Text() }))
	uri, err := parseURI(saved)
	w.must(err)
	if uri.Address != w.address || uri.Digest != w.key.Digest() {
		t.Errorf("%v", uri)
	}
	if out := w.dialClient(uri.ID).submit("p", obuilderJob("ok new")).output(); out != "new" {
		t.Error(out)
	}
	if err := admin.Call(t.Context(), schema.Admin, schema.AdminAddClient, nameParams("new", 0, nil), nil); err == nil ||
		!strings.Contains(err.Error(), "already exists") {
		t.Errorf("the same client again: %v", err)
	}
	if clients := list(admin, schema.Admin, schema.AdminListClients); !slices.Equal(clients, []string{"ci", "new"}) {
		t.Errorf("clients %q", clients)
	}

	pool := admin.Ask(schema.Admin, schema.AdminPool, nameParams("p", 0, nil)).Ref(0)
	call := func(method uint16, p vat.Payload) {
		t.Helper()
		w.must(pool.Call(t.Context(), schema.PoolAdmin, method, p, nil))
	}
	call(schema.PoolSetRate, nameParams("new", 1, func(b capnp.Builder) { b.SetUint64(0, math.Float64bits(2.5)) }))
	if err := pool.Call(t.Context(), schema.PoolAdmin, schema.PoolSetRate, nameParams("new", 1, nil), nil); err == nil ||
		!strings.Contains(err.Error(), "above 0") {
		t.Errorf("a rate of 0: %v", err)
	}
	var shown string
	w.must(pool.Call(t.Context(), schema.PoolAdmin, schema.PoolShow, vat.Payload{}, func(r *vat.Results) { shown = r.Content.Struct().Pointer(0).Text() }))
	if !strings.Contains(shown, "pool p") {
		t.Errorf("shown: %q", shown)
	}
	// Drain waits for the job that runs, and leaves the worker paused.
	job := w.dialSubmitter().submit("p", obuilderJob("wait drain"))
	job.log(15)
	told := progressRecorder{make(chan string, 100)}
	drain := pool.Ask(schema.PoolAdmin, schema.PoolDrain, vat.Payload{Pointers: 2, Objects: []vat.Object{told}, Fill: func(b capnp.Builder) {
		b.SetText(0, "w1")
		b.SetCapability(1, 0)
	}})
	if line := testenv.Receive(t, told.lines); line != "Running jobs: 1" {
		t.Error(line)
	}
	close(w.gate("drain"))
	if _, err := drain.Wait(t.Context()); err != nil {
		t.Error(err)
	}
	workers := func() (all []string) {
		w.must(pool.Call(t.Context(), schema.PoolAdmin, schema.PoolWorkers, vat.Payload{}, func(r *vat.Results) {
			for s := range r.Content.Struct().Pointer(0).Structs() {
				state := s.Pointer(0).Text()
				if s.Bit(0) {
					state += " active"
				}
				if s.Bit(1) {
					state += " connected"
				}
				all = append(all, state)
			}
		}))
		return all
	}
	if all := workers(); !slices.Equal(all, []string{"w1 connected"}) {
		t.Errorf("%q", all)
	}
	call(schema.PoolSetActive, nameParams("w1", 1, func(b capnp.Builder) { b.SetBit(0, true) }))
	call(schema.PoolSetActive, nameParams("w2", 1, func(b capnp.Builder) { b.SetBit(1, true) }))
	if all := workers(); !slices.Equal(all, []string{"w1 active connected", "w2"}) {
		t.Errorf("%q", all)
	}
	call(schema.PoolForget, nameParams("w2", 0, nil))
	if err := pool.Call(t.Context(), schema.PoolAdmin, schema.PoolUpdate, nameParams("w1", 0, nil), nil); err == nil ||
		!strings.Contains(err.Error(), "takes no updates") {
		t.Errorf("update of a worker that cannot: %v", err)
	}
	w.must(admin.Call(t.Context(), schema.Admin, schema.AdminRemoveClient, nameParams("new", 0, nil), nil))
	clients, err := w.cluster.Client(w.cluster.Admin).Admin().ListClients(t.Context(), &pb.ListClientsRequest{})
	if err != nil || len(clients.Clients) != 1 {
		t.Errorf("%v, %v", clients, err)
	}
}
