package stopcheck

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// stopFacts has a member for each letter: v votes, d is down, u is not ready, c catches up, n has no vote, f has a full disk.
func stopFacts(letters string) StopFacts {
	f := StopFacts{Quorum: true, Statuses: map[string]*pb.NodeStatus{}, Copies: &Copies{}}
	for i, letter := range letters {
		id := fmt.Sprint("n", i+1)
		m := &pb.Member{NodeId: id, Name: id, Suffrage: "voter", Health: "ok"}
		f.Members = append(f.Members, m)
		f.Statuses[id] = &pb.NodeStatus{Ready: letter != 'u', Storage: &pb.NodeStorage{FilesRoomBytes: new(int64(1 << 30)), LogBudgetBytes: 100}}
		switch letter {
		case 'd':
			delete(f.Statuses, id)
		case 'f':
			f.Statuses[id].Storage.FilesRoomBytes = new(int64(0))
		case 'c':
			m.Health = "catching up"
		case 'n':
			m.Suffrage = "nonvoter"
		}
	}
	return f
}

func withLogs(g LogGroup) func(*StopFacts) {
	return func(f *StopFacts) { f.Copies.Logs = append(f.Copies.Logs, g) }
}

// withBucket puts files into a bucket. It has a letter for each member: b uses the bucket, o uses another,
// w has wrong keys, - has no bucket.
func withBucket(letters string) func(*StopFacts) {
	return func(f *StopFacts) {
		f.Copies.Files.SomeInBucket = true
		for i, letter := range letters {
			status := f.Statuses[f.Members[i].NodeId]
			status.Storage.UsesBucket = letter != '-'
			if letter == 'b' || letter == 'o' {
				status.Storage.BucketId = string(letter)
			}
			if letter == 'w' {
				status.BucketError = "access denied"
			}
		}
	}
}

func TestCheckStops(t *testing.T) {
	evictedByN3 := withLogs(LogGroup{Count: 1, Holders: []string{"n1"}, Evictors: []string{"n3"}})
	for _, c := range []struct {
		members, answers, reason string // reason is the one given for n1
		change                   func(*StopFacts)
	}{
		{"vvv", "yes yes yes", "", nil},
		{"v", "no", "needs three voters", nil},
		{"vvn", "no no yes", "needs 2 of its 2 votes, and would have 1", nil},
		{"vvd", "no no yes", "n3 does not answer", nil},
		{"vvu", "no no yes", "n3 is not ready", nil},
		{"vvc", "no no yes", "n3 does not keep up", nil},
		{"vvdn", "no no yes yes", "would have 1", nil},
		{"vvvvd", "yes yes yes yes yes", "", nil},
		{"vvvdd", "no no no yes yes", "needs 3 of its 5", nil},
		{"vvv", "no no no", "no quorum", func(f *StopFacts) { f.Quorum = false }},
		{"vvv", "no yes yes", "would not start again", func(f *StopFacts) { f.Statuses["n1"].Keys = &pb.NodeKeys{TlsRefusal: "another CA"} }},
		{"nvvv", "no yes yes yes", "build logs (2)", withLogs(LogGroup{Count: 2, Holders: []string{"n1"}})},
		{"vvv", "no yes yes", "workers are away (1)", withLogs(LogGroup{Count: 1, Stage: LogUnfinished, Holders: []string{"n1"}})},
		{"vvv", "yes yes yes", "", withLogs(LogGroup{Count: 9, Stage: LogOnWorker, Holders: []string{"n1"}})},
		{"vvv", "yes yes yes", "", evictedByN3},
		{"vvv", "no yes yes", "the --log-budget of n3 is too small", func(f *StopFacts) { evictedByN3(f); f.Statuses["n3"].Storage.LogBudgetBytes = 10 }},
		{"vvf", "no no yes", "n3 has room for 0", nil},
		{"vvf", "yes yes yes", "", func(f *StopFacts) { f.VotesOnly = true }},
		{"vvf", "yes yes yes", "", withBucket("bbb")},
		{"vvf", "no yes yes", "n3 has room for 0", withBucket("b-b")},
		{"vvv", "no yes yes", "can read the files in the bucket", withBucket("b--")},
		{"vvv", "no yes yes", "n2 cannot use the bucket", withBucket("bww")},
		{"vvv", "yes yes yes", "", withBucket("www")},
		{"vvv", "yes yes yes", "", withBucket("bbo")},
		{"fff", "yes yes yes", "", nil},
		{"vvvvf", "yes yes yes yes yes", "", nil},
		{"vvv", "no no yes", "n3 has room for 1", func(f *StopFacts) { f.Copies.Files.LackingBytes = map[string]int64{"n3": 1 << 30} }},
		{"vvv", "no no yes", "n3 could not store", func(f *StopFacts) { f.Statuses["n3"].Storage.FilesError = "read-only" }},
		{"vvv", "no no yes", "n3 could not store", func(f *StopFacts) { withBucket("bbb")(f); f.Statuses["n3"].Storage.FilesError = "log disk full" }},
		{"vvv", "no yes yes", "n2 cannot reach n3", func(f *StopFacts) { f.Statuses["n2"].Unreachable = []string{"n3"} }},
		{"vvd", "no no yes", "n3 does not answer", func(f *StopFacts) { f.VotesOnly = true }},
		{"vvd", "no no yes", "n3 does not answer", func(f *StopFacts) { f.Copies, f.VotesOnly = nil, true }},
	} {
		f := stopFacts(c.members)
		if c.change != nil {
			c.change(&f)
		}
		checks := f.CheckStops()
		var answers []string
		for _, check := range checks {
			answers = append(answers, check.Answer)
		}
		reasons := strings.Join(checks[0].Reasons, "; ")
		if strings.Join(answers, " ") != c.answers || !strings.Contains(reasons, c.reason) || (reasons == "") != (c.reason == "") {
			t.Errorf("%s: %v (%s), want %s (%s)", c.members, answers, reasons, c.answers, c.reason)
		}
	}
}

func TestCountSpareVoters(t *testing.T) {
	for members, want := range map[string]int{"v": 0, "vvv": 1, "vvd": 0, "vvf": 0, "vvvn": 1, "vvvvv": 2, "vvvvd": 1, "vvvvf": 1} {
		if got := stopFacts(members).CountSpareVoters(); got != want {
			t.Errorf("%s: %d spare voters, want %d", members, got, want)
		}
	}
}

func TestCheckZones(t *testing.T) {
	for _, c := range []struct {
		members, zones      string // a letter for each member; the zone "-" is none
		notSurvived, advice string
		change              func(*StopFacts)
	}{
		{"vnvnv", "aabbc", "", "", nil},
		{"vvv", "aab", "a", "add a node in another zone", nil},
		{"vv", "ab", "a b", "add a node in another zone", nil},
		{"vvv", "aaa", "a", "add a node in another zone", nil},
		{"vvc", "abc", "a b", "n3 (zone c, catching up)", nil},
		{"vvd", "abc", "a b", "n3 (zone c, does not answer)", nil},
		{"vvvn", "aabc", "a", "'weir raft promote' for n4", func(f *StopFacts) { f.Roles[3].Demoted = true }},
		{"vvv", "abc", "a", "n3 cannot reach n2", func(f *StopFacts) { f.Statuses["n3"].Unreachable = []string{"n2"} }},
		{"vvv", "ab-", "a b", "Give --zone to n3", nil},
		{"vvvn", "aabc", "a", "about to move votes", nil},
		{"vvv", "aAb", "A a", "A and a differ only in case", nil},
		{"vvf", "abc", "a b", "n3 has room for 0", nil},
		{"vvv", "abc", "", "", withBucket("bbb")},
		{"vvv", "abc", "a b", "n3 cannot use the bucket", withBucket("bbw")},
		{"vvv", "abc", "a b", "one on n1, n2; another on n3", withBucket("bbo")},
		{"vvvvv", "abcde", "a b c d", "another on n5", withBucket("bbbbo")},
		{"vvv", "abc", "a", "Only n1 can read the files in the bucket", withBucket("b--")},
		{"vvvff", "abcab", "c", "n4 has room for 0", func(f *StopFacts) { f.Members[3].Suffrage, f.Members[4].Suffrage = "nonvoter", "nonvoter" }},
		{"vnvv", "aabc", "a", "build logs are only there (2)", withLogs(LogGroup{Count: 2, Holders: []string{"n1", "n2"}})},
		{"vnvv", "aabc", "a", "have copied them", func(f *StopFacts) {
			f.Copies.Files.Groups = []FileGroup{{Count: 1, Pieces: []Piece{{Bytes: 1, Holders: []string{"n1", "n2"}}}}}
		}},
	} {
		f := stopFacts(c.members)
		for i, m := range f.Members {
			zone := strings.Trim(c.zones[i:i+1], "-")
			f.Roles = append(f.Roles, &pb.MemberRole{NodeId: m.NodeId, Zone: zone})
			if status := f.Statuses[m.NodeId]; status != nil {
				status.Zone = zone
			}
		}
		if c.change != nil {
			c.change(&f)
		}
		got := f.CheckZones()
		if strings.Join(got.NotSurvived, " ") != c.notSurvived || !strings.Contains(got.Advice, c.advice) || (got.Advice == "") != (c.advice == "") {
			t.Errorf("%s in %s: %v", c.members, c.zones, got)
		}
	}
	if got := stopFacts("vvv").CheckZones(); got != nil {
		t.Errorf("without zones: %v", got)
	}
}
