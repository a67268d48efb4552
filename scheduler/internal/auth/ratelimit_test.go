package auth

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// A client that keeps sending a wrong token, over many connections, does not fill the log: similar
// refusals are only counted.
func TestRepeatedRefusalsDoNotFillTheLog(t *testing.T) {
	f := newFixture(t)
	f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	const calls = 40
	for range calls {
		client := pb.NewJobServiceClient(f.conn(t, nil))
		if _, err := client.GetJob(contextWithToken(t, capability.NewToken()), &pb.GetJobRequest{}); err == nil {
			t.Fatal("an unknown token is good")
		}
		f.guard.Alert("192.0.2.1:1234", "the certificate has expired")
	}
	if n := strings.Count(f.audit.String(), "\n"); n != 2*refusalBurst {
		t.Errorf("%d lines for two kinds of refusals, want %d", n, 2*refusalBurst)
	}
	other, _ := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{"p"}})
	if _, err := pb.NewJobServiceClient(f.conn(t, nil)).GetJob(contextWithToken(t, other), &pb.GetJobRequest{}); err == nil {
		t.Fatal("a worker's capability reads jobs")
	}
	if line := f.audit.last(); !strings.Contains(line, "kind=denied") {
		t.Errorf("another refusal is not in the log, but %q", line)
	}

	f.guard.auditSuppressed(time.Now().Add(refusalWindow))
	text := f.audit.String()
	for _, want := range []string{
		"refused again: who=unknown remote=127.0.0.1 kind=unauthenticated more=35 last_reason=\"this cluster does not know",
		"refused again: who=unknown remote=192.0.2.1 kind=connection more=35 last_reason=\"the certificate has expired",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the log lacks %q:\n%s", want, text)
		}
	}
	before := strings.Count(text, "\n")
	f.guard.auditSuppressed(time.Now().Add(2 * refusalWindow))
	f.guard.Alert("192.0.2.1:1234", "the certificate has expired")
	if now := strings.Count(f.audit.String(), "\n"); now != before+1 {
		t.Errorf("%d lines after the next minute's first refusal, want %d", now, before+1)
	}
}

// Once there are too many groups, further callers share one count.
func TestRefusalLimiterIsBounded(t *testing.T) {
	var p refusalLimiter
	now, written := time.Now(), 0
	const callers = 10 * maxRefusalGroups
	for i := range callers {
		if p.shouldLog("unknown", fmt.Sprintf("[2001:db8::%x]:99", i), "connection", "no", now) {
			written++
		}
	}
	if len(p.counts) != maxRefusalGroups+1 || written != maxRefusalGroups+refusalBurst {
		t.Errorf("%d tallies and %d lines", len(p.counts), written)
	}
	if sums := p.takeSummaries(now.Add(refusalWindow / 2)); len(sums) != 0 {
		t.Errorf("told before the time: %v", sums)
	}
	sums := p.takeSummaries(time.Time{})
	if len(sums) != 1 || sums[0].who != "others" || sums[0].suppressed != callers-maxRefusalGroups-refusalBurst || len(p.counts) != 0 {
		t.Errorf("counted %v, %d tallies are left", sums, len(p.counts))
	}
}
