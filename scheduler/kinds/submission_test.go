package kinds

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/proto/pb"
)

// The flags and the command choose a kind of job. Flags that have no effect with that kind are
// refused.
func TestDescribe(t *testing.T) {
	for line, want := range map[string]string{ // the kind, or the error
		"-- make":                                  "command",
		"--env A=1 --dir d --cpu 2 -- make":        "command",
		"--image x --network host -- make":         "sandbox",
		"--obuilder - --pids 99":                   "obuilder",
		"--dockerfile-from - --target t":           "docker",
		"--kind deploy --payload -":                "custom",
		"":                                         "nothing to build: give a command after --, or one of --obuilder, ",
		"--image x":                                "--image needs a command to run in it",
		"--image x --kind deploy":                  "--image and --kind choose two kinds of job",
		"--dockerfile x --dockerfile-from y":       "--dockerfile and --dockerfile-from choose two kinds of job",
		"--obuilder - --network host":              "--network has no effect with --obuilder: it is for a command",
		"--dockerfile x --cpu 2":                   "--cpu has no effect with --dockerfile: it is for a command",
		"--obuilder - --env A=1":                   "--obuilder: the spec itself sets the commands",
		"--kind deploy -- make":                    `--kind takes no command: leave out "make"`,
		"--image x --pull --shm-size 1GiB -- make": "sandbox",
		"--obuilder - --pull":                      "obuilder",
		"--pull -- make":                           "--pull has no effect with a command: it is for --image",
		"--dockerfile x --env A=1":                 "--env has no effect with --dockerfile",
		"--env A.b -- make":                        `--env "A.b": want NAME=VALUE`,
		"--kind deploy --payload /not/at/all":      "--payload: open /not/at/all",
	} {
		f := pflag.NewFlagSet("submit", pflag.ContinueOnError)
		o := AddFlags(f)
		if err := f.Parse(strings.Fields(line)); err != nil {
			t.Fatal(err)
		}
		s := &Submission{Spec: &pb.JobSpec{}, Stdin: strings.NewReader("((from x))")}
		if err := o.Describe(s, f.Args()); err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", line, err, want)
			}
			continue
		}
		if k := Of(s.Spec); k == nil || k.Name != want {
			t.Errorf("%s makes %v, want %q", line, s.Spec, want)
		} else if err := Check(s.Spec); err != nil {
			t.Errorf("%s: the cluster refuses it: %v", line, err)
		}
	}
}
