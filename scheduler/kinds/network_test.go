package kinds

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func TestNetworkAndServiceFlags(t *testing.T) {
	const db = "--image x --service db=postgres:16 "
	for line, want := range map[string]string{
		// command line to the rows shown and the features required, or to the error
		"--network host":              "[] needs []",
		"--network private":           "[{network private false}] needs [private-network]",
		"--network none":              "cannot run without a network",
		"--network bridge":            `network "bridge" is unknown: use private or host`,
		"--image x":                   "{network none false}] needs []",
		"--image x --network private": "{network private false}] needs [private-network]",
		"--image x --network bridge":  "use none, private or host",
		db + "--service-env db:A=hunter2:x --service-port db:5433 --service-arg db:-p=1": "{network private false} " +
			"{service db=postgres:16, ports 5433, variables A true} { arguments -p=1 false}] needs [private-network services]",
		db + "--service b=x --service-after b:db --service-file db:a:b:/c": "{ file a:b at /c false} {service b=x, " +
			"after db true}] needs [private-network services service-after service-file]",
		db + "--service-after db:pg":                                   `is to start after "pg", which the job does not have`,
		db + "--service-after db:db":                                   "in a circle: db, db",
		db + "--service b=x --service-after db:b --service-after b:db": "in a circle: db, b, db",
		db + "--service-file db:sql":                                   "want NAME:SOURCE:/TARGET",
		db + "--service-file db:../sql:/sql":                           "relative to the checkout",
		db + "--service-file db:sql:/sql:ro":                           "leave out options such as :ro",
		db + "--service-file db:sql:/sql/:rw,z":                        "leave out options such as :ro",
		db + "--service-file db:/etc:/sql":                             "relative to the checkout",
		db + "--service-file db:sql:/dev/shm/a":                        "choose another target",
		"--image x --user node:100":                                    "{user node:100 false} {network none false}] needs [user]",
		"--image x --user node:":                                       "want USER or USER:GROUP",
		"--user node":                                                  "--user has no effect with a command: it is for --image",
		"--service db=x":                                               "--service has no effect with a command: it is for --image",
		"--image x --service postgres:16":                              "want NAME=IMAGE",
		"--image x --service db=":                                      `service "db": the job names no image for it`,
		"--image x --service 1=x":                                      "begins with a letter",
		"--image x --service localhost=x":                              "the job's own container",
		db + "--network none":                                          "leave out --network none",
		db + "--network host":                                          "leave out --network host",
		db + "--service db=x":                                          "two services have the name db",
		db + "--service-env A=hunter2:x":                               `--service-env "A": want NAME:VARIABLE=VALUE`,
		db + "--service-env db:A":                                      "want NAME:VARIABLE=VALUE",
		db + "--service-env pg:A=hunter2":                              `the job has no service "pg"`,
		db + "--service-env db:discovery.type=single-node":             "variables discovery.type true}]",
		db + "--service-env db:a/b=hunter2":                            `variable "a/b": a name is`,
		db + "--service-env db:A=1 --service-env db:A=2":               "A is set twice",
		db + "--service-port db:0":                                     "from 1 to 65535",
		db + "--service-port db:70000":                                 "want NAME:PORT",
		db + "--service-port 5432":                                     "want NAME:PORT",
		strings.Repeat(db, MaxServices+1):                              "at most 8 are allowed",
		db + "--service b=x --service-port db:1 --service-port b:1":    "db and b both use port 1",
	} {
		f := pflag.NewFlagSet("submit", pflag.ContinueOnError)
		o := AddFlags(f)
		s := &Submission{Spec: &pb.JobSpec{}}
		err := cmp.Or(f.Parse(strings.Fields(line)), o.Describe(s, []string{"make"}))
		if err == nil {
			err = Check(s.Spec)
		}
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(Of(s.Spec).Show(s.Spec), " needs ", jobkind.Required(s.Spec).Names())
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}

func TestOBuilderNetworks(t *testing.T) {
	for step, want := range map[string]jobkind.Features{
		`(run (network private) (shell a))`:                     jobkind.PrivateNetwork,
		`(run (network host) (shell "echo (network private)"))`: 0,
	} {
		s := &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "((build b ((from a) " + step + ")) (from a))"}}}
		if got := jobkind.Required(s); got != want {
			t.Errorf("%s requires %q, want %q", step, got, want)
		}
		s.Services = []*pb.Service{{Name: "db", Image: "x"}}
		if err := Check(s); err == nil || !strings.Contains(err.Error(), "only a command in a container") {
			t.Errorf("with a service: %v", err)
		}
	}
}
