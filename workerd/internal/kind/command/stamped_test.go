//go:build linux

package command

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/secretdir"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// makeStamp is a command that does what make does with an output that depends on a.src, and has what value prints.
func makeStamp(value string) string {
	return "[ $out/stamp -nt a.src ] || { " + value + "; } >$out/stamp; echo stamp is $(tail -c 41 $out/stamp)"
}

func TestOutputWithTheCommitIsMadeAgain(t *testing.T) {
	first, second := strings.Repeat("12ab", 10), strings.Repeat("34cd", 10)
	atCommit := func(spec *pb.JobSpec, commit string) *pb.JobSpec {
		spec.CiRun = &pb.CIRun{Variables: []*pb.EnvVar{{Name: "SHA", Value: commit}}}
		return spec
	}
	for name, value := range map[string]string{
		"whole":          "echo $SHA",
		"abbreviated":    "printf %.7s $SHA",
		"between blocks": "yes '' | head -c 262146; printf %.7s $SHA",
	} {
		t.Run(name, func(t *testing.T) {
			f, w := newCacheFixture(t)
			w.Run(atCommit(f.build("1 1", makeStamp(value), "build"), first))
			f.newWorker().Run(atCommit(f.build("1 2", makeStamp(value), "build"), second)).
				Want(files.Succeeded, "", `commit count as out of date: "stamp"`, "built [b.src ] into", "stamp is "+second[:7])
		})
	}
	t.Run("written only if it changes", func(t *testing.T) {
		const configure = `touch -a $out/CMakeCache.txt; [ $out/Makefile -nt a.src ] || {
			touch $out/Makefile; grep -qs $SHA $out/stamp || echo $SHA >$out/stamp; }; echo stamp is $(cat $out/stamp)`
		f, w := newCacheFixture(t)
		for _, commit := range []string{first, first, first, second} {
			w.Run(atCommit(f.build("1", configure, "build"), commit)).Want(files.Succeeded, "", "stamp is "+commit)
		}
	})
	t.Run("not in the home", func(t *testing.T) {
		f, w := newCacheFixture(t)
		w.Run(atCommit(f.build("1", makeStamp("echo $SHA"), "~/build"), first))
		w.Run(atCommit(f.build("1", makeStamp("echo $SHA"), "~/build"), second)).Want(files.Succeeded, "", "stamp is "+first)
	})
}

func TestCacheWithASecretIsNotKept(t *testing.T) {
	f, w := newCacheFixture(t)
	area, err := secretdir.Open(f.executor.area.WorkDir)
	testenv.Must(t, err)
	t.Cleanup(area.Close)
	f.executor.area.Secrets = area
	const notKept = `not kept: the build has written its secret key into "build/`

	w.Secrets = map[string][]byte{"key": []byte("staging-key\n"), "short": []byte("1")}
	w.Run(f.buildAlike("1 1", "", "build"))
	w.Run(f.buildAlike("1 1", "", "build")).Want(files.Succeeded, "", builtNothing)
	w.Run(f.buildAlike("1 1", "cp $WEIR_SECRETS/key build/staging-key; touch -t 200501010000 build/staging-key", "build")).Want(files.Succeeded, "", notKept)

	stamp := makeStamp("cut -c1-3 $WEIR_SECRETS/key") + "; cat $WEIR_SECRETS/key >$out/copy"
	w.Secrets["key"] = []byte("testing-key")
	if r := w.Run(f.buildAlike("1 1", stamp, "build")).Want(files.Succeeded, "", "stamp is tes", notKept); strings.Contains(r.Log, "staging-key") {
		t.Errorf("the log shows an earlier job's secret:\n%s", r.Log)
	}
	w.Secrets["key"] = []byte("production-key")
	w.Run(f.buildAlike("1 1", stamp, "build")).Want(files.Succeeded, "", builtNothing, "stamp is pro")

	w.Run(f.build("1 1", stamp, "~/build"))
	w.Run(f.build("1 1", stamp, "~/build")).Want(files.Succeeded, "", builtNothing)
}
