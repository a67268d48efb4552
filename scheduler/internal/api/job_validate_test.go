package api

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

func validSpec() *pb.JobSpec {
	return &pb.JobSpec{
		Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"make", "-j2", ""}, Env: []*pb.EnvVar{{Name: "A_1", Value: "x=y"}}, Dir: "sub/dir"}},
		Git:  &pb.GitContext{Url: "https://example.org/r.git", Commits: []string{strings.Repeat("a1", 20), strings.Repeat("b2", 20)}},
	}
}

func TestSpecRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*pb.JobSpec)
		want   string // empty: accepted
	}{
		"good":                {func(*pb.JobSpec) {}, ""},
		"no git":              {func(s *pb.JobSpec) { s.Git = nil }, ""},
		"no kind":             {func(s *pb.JobSpec) { s.Kind = nil }, "kind that this cluster does not know"},
		"no command":          {func(s *pb.JobSpec) { s.GetCommand().Argv = nil }, "no command"},
		"empty command":       {func(s *pb.JobSpec) { s.GetCommand().Argv = []string{"", "x"} }, "no command"},
		"1024 arguments":      {func(s *pb.JobSpec) { s.GetCommand().Argv = strings.Split(strings.Repeat("x ", 1023)+"x", " ") }, ""},
		"1025 arguments":      {func(s *pb.JobSpec) { s.GetCommand().Argv = strings.Split(strings.Repeat("x ", 1024)+"x", " ") }, "1025 arguments"},
		"long arguments":      {func(s *pb.JobSpec) { s.GetCommand().Argv = []string{strings.Repeat("x", kinds.MaxArgBytes)} }, "at most 131072"},
		"zero byte in argv":   {func(s *pb.JobSpec) { s.GetCommand().Argv[1] = "a\x00b" }, "zero byte"},
		"bad variable":        {func(s *pb.JobSpec) { s.GetCommand().Env[0].Name = "1A" }, "environment variable"},
		"variable with =":     {func(s *pb.JobSpec) { s.GetCommand().Env[0].Name = "A=B" }, "environment variable"},
		"worker's variable":   {func(s *pb.JobSpec) { s.GetCommand().Env[0].Name = "WEIR_JOB_ID" }, "are reserved for the worker"},
		"variable like it":    {func(s *pb.JobSpec) { s.GetCommand().Env[0].Name = "WEIRD" }, ""},
		"variable twice":      {func(s *pb.JobSpec) { c := s.GetCommand(); c.Env = append(c.Env, c.Env[0]) }, "set twice"},
		"zero byte in value":  {func(s *pb.JobSpec) { s.GetCommand().Env[0].Value = "\x00" }, "zero byte"},
		"long environment":    {func(s *pb.JobSpec) { s.GetCommand().Env[0].Value = strings.Repeat("x", kinds.MaxEnvBytes) }, "environment variables are"},
		"absolute dir":        {func(s *pb.JobSpec) { s.GetCommand().Dir = "/etc" }, "relative to the checkout"},
		"dir with ..":         {func(s *pb.JobSpec) { s.GetCommand().Dir = "a/../.." }, "relative to the checkout"},
		"dir like ..":         {func(s *pb.JobSpec) { s.GetCommand().Dir = "a/..b/c" }, ""},
		"negative time limit": {func(s *pb.JobSpec) { s.TimeLimitMs = -1 }, "time limit"},
		"endless time limit":  {func(s *pb.JobSpec) { s.TimeLimitMs = MaxTimeLimit.Milliseconds() + 1 }, "30 days"},
		"negative log limit":  {func(s *pb.JobSpec) { s.LogLimitBytes = -1 }, "log limit"},
		"too many slots":      {func(s *pb.JobSpec) { s.Slots = 1 << 20 }, "slots"},
		"unsorted labels":     {func(s *pb.JobSpec) { s.Labels = []*pb.Label{{Name: "b"}, {Name: "a"}} }, "sort labels"},
		"bad label":           {func(s *pb.JobSpec) { s.Labels = []*pb.Label{{Name: "a b"}} }, "label"},
		"bad hint":            {func(s *pb.JobSpec) { s.CacheHint = "a\nb" }, "control character"},
		"no commit":           {func(s *pb.JobSpec) { s.Git.Commits = nil }, "0 commits"},
		"hashes of two sizes": {func(s *pb.JobSpec) { s.Git.Commits[1] = strings.Repeat("b2", 32) }, "has only one kind"},
		"hashes of 64 digits": {func(s *pb.JobSpec) { s.Git.Commits = []string{strings.Repeat("b2", 32)} }, ""},
		"too many commits":    {func(s *pb.JobSpec) { s.Git.Commits = strings.Split("a"+strings.Repeat(" a", 16), " ") }, "17 commits"},
	} {
		t.Run(name, func(t *testing.T) {
			s := validSpec()
			c.change(s)
			checkError(t, validateSpec(s), c.want)
		})
	}
	checkError(t, validateSpec(nil), "no spec")
}

func TestGitAddressesAndCommits(t *testing.T) {
	s := validSpec()
	s.Git.Url, s.Git.Commits[0] = "git@example.org:r.git", strings.Repeat("A1", 20)
	checkError(t, validateSpec(s), "")
	if want := strings.Repeat("a1", 20); s.Git.Commits[0] != want {
		t.Errorf("the node would store %s, want %s", s.Git.Commits[0], want)
	}
	s.Sealed, s.Git.Commits[0] = &pb.SealedSecrets{}, strings.Repeat("A1", 20)
	checkError(t, checkGit(s), "lower case")
	s.Git.Url = "/srv/r.git"
	checkError(t, checkGit(s), "local paths")
}

func checkError(t *testing.T, err error, want string) {
	t.Helper()
	if want == "" && err != nil {
		t.Errorf("refused: %v", err)
	}
	if want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("have %v, want %q", err, want)
	}
}
