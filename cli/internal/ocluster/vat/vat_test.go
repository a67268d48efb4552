package vat

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
)

// node is a test object that logs its events. Method 0 returns a child, 1 returns its name, 2 blocks
// until cancelled, 3 fails, and 4 calls the object that it is given.
type node struct {
	notes *eventLog
	name  string
	gate  chan struct{} // nil: method 0 answers at once
}

type eventLog struct {
	mu   sync.Mutex
	all  []string
	news chan struct{}
}

func newEventLog() *eventLog { return &eventLog{news: make(chan struct{}, 1000)} }

func (n *eventLog) add(text string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = append(n.all, text)
	n.news <- struct{}{}
}

func (n *eventLog) wait(t *testing.T, want string) {
	t.Helper()
	late := time.After(20 * time.Second)
	for {
		n.mu.Lock()
		found := slices.Contains(n.all, want)
		n.mu.Unlock()
		if found {
			return
		}
		select {
		case <-n.news:
		case <-late:
			t.Fatalf("%q did not happen; this did: %q", want, n.all)
		}
	}
}

func (o *node) Released() { o.notes.add("released " + o.name) }

func (o *node) Call(c *Call) Work {
	name := c.Params.Pointer(0).Text()
	o.notes.add("call " + o.name + " " + name)
	switch c.Method {
	case 0:
		child := &node{notes: o.notes, name: o.name + "/" + name}
		return func(ctx context.Context) (Payload, error) {
			if o.gate != nil {
				select {
				case <-o.gate:
				case <-ctx.Done():
					o.notes.add("cancelled " + o.name)
					return Payload{}, ctx.Err()
				}
			}
			return Payload{Pointers: 2, Objects: []Object{child}, Fill: func(b capnp.Builder) { b.SetCapability(1, 0) }}, nil
		}
	case 1:
		return Done(textOf(o.name), nil)
	case 2:
		return func(ctx context.Context) (Payload, error) {
			<-ctx.Done()
			o.notes.add("cancelled " + o.name)
			return Payload{}, ctx.Err()
		}
	case 3:
		return Done(Payload{}, errors.New("it failed"))
	case 4:
		given := c.Capability(c.Params.Pointer(1))
		return func(ctx context.Context) (Payload, error) {
			defer given.Release()
			var name string
			err := given.Call(ctx, 1, 1, Payload{}, func(r *Results) { name = r.Content.Struct().Pointer(0).Text() })
			return textOf("given " + name), err
		}
	}
	return NoMethod(c)
}

func textOf(s string) Payload {
	return Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.SetText(0, s) }}
}

// connectPair connects a client and a server. The server serves o, with o's name as its id.
func connectPair(t *testing.T, o *node) (client, server *Conn) {
	t.Helper()
	a, b := net.Pipe()
	client = New(a, nil)
	server = New(b, func(id string) (Object, error) {
		if id != o.name {
			return nil, errors.New("no such object")
		}
		return o, nil
	})
	var sides sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	sides.Go(func() { _ = client.Run(ctx) })
	sides.Go(func() {
		if err := server.Run(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("server: %v", err)
		}
	})
	t.Cleanup(func() { cancel(); _ = a.Close(); sides.Wait() })
	return client, server
}

func callForText(t *testing.T, r *Ref, method uint16, p Payload) string {
	t.Helper()
	text := ""
	err := r.Call(t.Context(), 1, method, p, func(r *Results) { text = r.Content.Struct().Pointer(0).Text() })
	if err != nil {
		return "error: " + err.Error()
	}
	return text
}

func TestPipelinedCalls(t *testing.T) {
	n := newEventLog()
	root := &node{notes: n, name: "root", gate: make(chan struct{})}
	client, _ := connectPair(t, root)
	boot := client.Bootstrap("root")
	child := boot.Ref().Ask(1, 0, textOf("a"))
	first := child.Ref(1).Ask(1, 1, textOf("first"))
	second := child.Ref(1).Ask(1, 0, textOf("b"))
	third := second.Ref(1).Ask(1, 1, textOf("third"))
	nothing := child.Ref(0).Ask(1, 1, Payload{})
	n.wait(t, "call root a")
	close(root.gate)
	for q, want := range map[*Question]string{first: "root/a", third: "root/a/b"} {
		r, err := q.Wait(t.Context())
		if err != nil || r.Content.Struct().Pointer(0).Text() != want {
			t.Errorf("%v, %v; want %s", r, err, want)
		}
	}
	if _, err := nothing.Wait(t.Context()); err == nil || !strings.Contains(err.Error(), "no object at that path") {
		t.Errorf("a call on a field without an object: %v", err)
	}
	want := []string{"call root a", "call root/a first", "call root/a b", "call root/a/b third"}
	n.mu.Lock()
	if !slices.Equal(n.all, want) {
		t.Errorf("calls came as %q, want %q", n.all, want)
	}
	n.mu.Unlock()
	for _, q := range []*Question{boot, child, first, second, third, nothing} {
		q.Close()
	}
	for _, name := range []string{"root/a", "root/a/b", "root"} {
		n.wait(t, "released "+name)
	}
}

func TestErrorsReachPipelinedCalls(t *testing.T) {
	n := newEventLog()
	client, _ := connectPair(t, &node{notes: n, name: "root"})
	wrong := client.Bootstrap("other").Ref()
	if text := callForText(t, wrong, 1, Payload{}); text != "error: no such object" {
		t.Error(text)
	}
	root := client.Bootstrap("root").Ref()
	failing := root.Ask(1, 3, Payload{})
	if text := callForText(t, failing.Ref(0), 1, Payload{}); text != "error: it failed" {
		t.Error(text)
	}
	if text := callForText(t, root, 99, Payload{}); text != "error: this object has no such method" {
		t.Error(text)
	}
}

func TestCancelling(t *testing.T) {
	n := newEventLog()
	client, _ := connectPair(t, &node{notes: n, name: "root", gate: make(chan struct{})})
	root := client.Bootstrap("root").Ref()
	// A call keeps running while pipelined calls need its results.
	child := root.Ask(1, 0, textOf("a"))
	on := child.Ref(1).Ask(1, 1, Payload{})
	child.Close()
	if text := callForText(t, root, 1, Payload{}); text != "root" {
		t.Error(text)
	}
	n.mu.Lock()
	if slices.Contains(n.all, "cancelled root") {
		t.Error("a call was cancelled though another waits for its results")
	}
	n.mu.Unlock()
	on.Close()
	n.wait(t, "cancelled root")
}

func TestObjectsInParameters(t *testing.T) {
	n, own := newEventLog(), newEventLog()
	client, _ := connectPair(t, &node{notes: n, name: "root"})
	root := client.Bootstrap("root").Ref()
	mine := Payload{Pointers: 2, Objects: []Object{&node{notes: own, name: "mine"}}, Fill: func(b capnp.Builder) { b.SetCapability(1, 0) }}
	if text := callForText(t, root, 4, mine); text != "given mine" {
		t.Error(text)
	}
	own.wait(t, "released mine")
	// Method 1 ignores the object, so the connection must release it.
	if text := callForText(t, root, 1, mine); text != "root" {
		t.Error(text)
	}
}

func TestLostPeerReleasesAllObjects(t *testing.T) {
	n := newEventLog()
	client, server := connectPair(t, &node{notes: n, name: "root"})
	root := client.Bootstrap("root").Ref()
	waiting := root.Ask(1, 2, Payload{})
	kept := root.Ask(1, 0, textOf("a"))
	if _, err := kept.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	client.socket.Close()
	for _, event := range []string{"cancelled root", "released root", "released root/a"} {
		n.wait(t, event)
	}
	if _, err := waiting.Wait(t.Context()); !errors.Is(err, ErrLost) {
		t.Errorf("a call on a lost peer: %v", err)
	}
	if text := callForText(t, root, 1, Payload{}); text != "error: "+ErrLost.Error() {
		t.Error(text)
	}
	<-server.Context().Done()
}

// breakingObject is an object whose calls end the connection, and then fail.
type breakingObject struct{ conn *Conn }

func (o *breakingObject) Released() {}

func (o *breakingObject) Call(*Call) Work {
	return func(context.Context) (Payload, error) {
		o.conn.Break(errors.New("come again later"))
		return Payload{}, errors.New("it failed")
	}
}

func TestBreakSendsAbortAndNoAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := net.Pipe()
		client, o := New(a, nil), &breakingObject{}
		o.conn = New(b, func(string) (Object, error) { return o, nil })
		go func() { _ = o.conn.Run(t.Context()) }()
		call := client.Bootstrap("").Ref().Ask(1, 0, Payload{})
		if err := client.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "come again later") {
			t.Errorf("the connection ended with %v", err)
		}
		if _, err := call.Wait(t.Context()); !errors.Is(err, ErrLost) {
			t.Errorf("the call ended with %v", err)
		}
	})
}

func TestAbortReadsOnUntilThePeerHangsUp(t *testing.T) {
	for name, c := range map[string]struct {
		sendsGarbage bool // that causes the abort; otherwise a stop does
		hangsUpAfter time.Duration
		wantEnd      time.Duration
	}{
		"stop":           {hangsUpAfter: time.Second, wantEnd: time.Second},
		"broken message": {sendsGarbage: true, hangsUpAfter: time.Second, wantEnd: time.Second},
		"busy peer":      {hangsUpAfter: 20 * time.Second, wantEnd: 20 * time.Second},
		"peer stays":     {hangsUpAfter: time.Hour, wantEnd: lingerTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			root := &node{notes: newEventLog(), name: "root"}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			begun := time.Now()
			var ended time.Duration
			var sides sync.WaitGroup
			sides.Go(func() {
				_ = New(near, func(string) (Object, error) { return root, nil }).Run(ctx)
				ended = time.Since(begun)
			})
			sides.Go(func() { _, _ = io.Copy(io.Discard, far) })
			write := func(data []byte) {
				if _, err := far.Write(data); err != nil {
					t.Errorf("%s: a write after %v: %v", name, time.Since(begun), err)
				}
				synctest.Wait()
			}
			garbage := []byte(strings.Repeat("\xff", 100))
			write(sentBytes(t, 0))
			if c.sendsGarbage {
				write(garbage)
			} else {
				stop()
			}
			root.notes.wait(t, "released root")
			if waited := time.Since(begun); waited != 0 {
				t.Errorf("%s: the object was released after %v", name, waited)
			}
			time.Sleep(time.Second / 2) // on synctest's clock
			write(sentBytes(t, 1))
			write(garbage)
			time.Sleep(c.hangsUpAfter - time.Since(begun))
			_ = far.Close()
			sides.Wait()
			if ended != c.wantEnd {
				t.Errorf("%s: the connection ended after %v, want %v", name, ended, c.wantEnd)
			}
		})
	}
}

// recordedMessages are the first messages of an OCluster client: a bootstrap, a submit, and a
// pipelined request for the ticket's job.
var recordedMessages = []string{
	`0000000008000000000000000100010008000000000000000000000001000100000000000000000001000000aa0000003132333435363738
	39303132333435363738393000000000`,
	`00000000240000000000000001000100020000000000000000000000030003000100000000000000427c2ab368a7e8f40000000000000000
	5c00000001000100040000000000020000000000000000000400000001000200610000000700000000000000000000000500000012000000
	0400000001000500700000000000000000000000000000001000000001000500290000000a00000000000000000000000000000000000000
	2100000007000000000000000000000011000000420000000000000000000000000000000000000000000000000000000500000006000000
	46524f4d20780a00000000000000000000000000000002000000000001000000000000000100010000000000000000000100000007000000
	00000000010000000000000001000100`,
	`000000001200000000000000010001000200000000000000000000000300030002000000000000007bb2a57c3bc097940000000000000000
	08000000010001001c000000000002000000000000000000000000000100000000000000010001000100000000000000010000000f000000
	04000000010000000100000000000000000000000000000001000000070000000000000001000100`,
}

func recordedBytes(t testing.TB) (all []byte) {
	for i := range recordedMessages {
		all = append(all, sentBytes(t, i)...)
	}
	return all
}

func sentBytes(t testing.TB, i int) []byte {
	b, err := hex.DecodeString(strings.Join(strings.Fields(recordedMessages[i]), ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The Bootstrap message that this package sends is identical to the recorded one from an OCluster
// client.
func TestBootstrapIsAsRecorded(t *testing.T) {
	a, b := net.Pipe()
	client := New(a, nil)
	client.Bootstrap("12345678901234567890")
	ended := make(chan error)
	go func() { ended <- client.Run(t.Context()) }()
	have := make([]byte, len(sentBytes(t, 0)))
	if _, err := io.ReadFull(b, have); err != nil || !slices.Equal(have, sentBytes(t, 0)) {
		t.Errorf("%x, %v\nwant %x", have, err, sentBytes(t, 0))
	}
	b.Close()
	<-ended
}

// callRecorder is an object that notes the calls of a recorded client.
type callRecorder struct{ calls chan *Call }

func (o *callRecorder) Released() {}

func (o *callRecorder) Call(c *Call) Work {
	o.calls <- &Call{Interface: c.Interface, Method: c.Method, Params: c.Params}
	return Done(Payload{Pointers: 1, Objects: []Object{o}, Fill: func(b capnp.Builder) { b.SetCapability(0, 0) }}, nil)
}

func TestRecordedClient(t *testing.T) {
	a, b := net.Pipe()
	o := &callRecorder{make(chan *Call, 2)}
	server := New(b, func(id string) (Object, error) {
		if id != "12345678901234567890" {
			t.Errorf("object id %q", id)
		}
		return o, nil
	})
	ended := make(chan error)
	go func() { ended <- server.Run(t.Context()) }()
	go func() { _, _ = a.Write(recordedBytes(t)) }()
	submit, job := <-o.calls, <-o.calls
	d := submit.Params.Pointer(1).Struct()
	docker := d.Pointer(0).Struct()
	if submit.Interface != 0xf4e8a768b32a7c42 || submit.Method != 0 || submit.Params.Pointer(0).Text() != "p" ||
		d.Uint16(0) != 0 || docker.Pointer(0).Text() != "FROM x\n" || d.Pointer(1).Text() != "" {
		t.Errorf("submit: %+v", submit)
	}
	if job.Interface != 0x9497c03b7ca5b27b || job.Method != 0 {
		t.Errorf("job: %+v", job)
	}
	for range 3 { // expect one answer for each of the three questions
		m, err := capnp.Read(a)
		if err != nil || m.Root().Struct().Uint16(0) != tagReturn {
			t.Fatalf("answer: %v", err)
		}
	}
	a.Close()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// feedConn feeds bytes to a server connection, and returns when the connection has ended.
func feedConn(b []byte) {
	a, s := net.Pipe()
	n := newEventLog()
	n.news = make(chan struct{}, 1<<20)
	server := New(s, func(string) (Object, error) { return &node{notes: n, name: "root"}, nil })
	var sides sync.WaitGroup
	sides.Go(func() { _, _ = io.Copy(io.Discard, a) })
	sides.Go(func() {
		_, _ = a.Write(b)
		a.Close()
	})
	_ = server.Run(context.Background())
	sides.Wait()
}

// Whatever a peer sends, the connection ends cleanly.
func TestDamagedPeer(t *testing.T) {
	good := recordedBytes(t)
	r := rand.New(rand.NewPCG(3, 4))
	for range 1000 {
		bad := slices.Clone(good)
		for range 1 + r.IntN(3) {
			bad[8*r.IntN(len(bad)/8)+r.IntN(8)] = byte(r.Uint32()) >> r.IntN(8)
		}
		feedConn(bad)
	}
}

func FuzzPeer(f *testing.F) {
	f.Add(recordedBytes(f))
	for tag := range uint64(15) {
		m := binary.LittleEndian.AppendUint64(nil, 4<<32)
		for _, w := range []uint64{1<<32 | 1<<48, tag, 2<<32 | 0<<2, 0, 0} {
			m = binary.LittleEndian.AppendUint64(m, w)
		}
		f.Add(append(recordedBytes(f), m...))
	}
	f.Fuzz(func(_ *testing.T, b []byte) { feedConn(b) })
}
