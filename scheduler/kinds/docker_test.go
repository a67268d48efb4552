package kinds

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

func describeDockerJob(t *testing.T, flags string) *pb.JobSpec {
	t.Helper()
	f := pflag.NewFlagSet("submit", pflag.ContinueOnError)
	o := AddFlags(f)
	if err := f.Parse(strings.Split("--dockerfile D "+flags, " ")); err != nil {
		t.Fatal(err)
	}
	s := &Submission{Spec: &pb.JobSpec{Git: &pb.GitContext{}}}
	if err := o.Describe(s, nil); err != nil {
		t.Fatalf("%s: %v", flags, err)
	}
	return s.Spec
}

func TestDockerFlags(t *testing.T) {
	t.Setenv("FROM_ENV", "seen")
	for flags, text := range map[string]string{
		"--push a --push b --push a": `push:"a" more_pushes:"b"`,
		// without empty and repeated values, the job needs no newer feature
		"--push= --push a --push a --platform= --dir ./":                     `push:"a"`,
		"--platform linux/amd64,linux/arm64 --platform linux/arm/v7":         `platform:"linux/amd64" more_platforms:["linux/arm64","linux/arm/v7"]`,
		"--dir sub/app --no-cache":                                           `dir:"sub/app" no_cache:true`,
		"--build-arg my-arg=1 --build-arg a.b= --build-arg my-arg=2":         `build_args:{name:"a.b"} build_args:{name:"my-arg" value:"2"}`,
		"--build-arg FROM_ENV --build-arg UNSET_ARG=1 --build-arg UNSET_ARG": `build_args:{name:"FROM_ENV" value:"seen"}`,
	} {
		want := &pb.DockerJob{}
		if err := prototext.Unmarshal([]byte(`path:"D" `+text), want); err != nil {
			t.Fatal(err)
		}
		spec := describeDockerJob(t, flags)
		if err := Check(spec); err != nil || !proto.Equal(spec.GetDocker(), want) {
			t.Errorf("%s gives %v (%v), want %v", flags, spec.GetDocker(), err, want)
		}
	}
}

func TestRefusedDockerFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"--push a --push b@sha256:00":         "name a tag, not a digest",
		"--platform linux/amd64 --platform x": `platform "x": want OS/ARCH`,
		"--dir ../other":                      "relative to the checkout",
		"--build-arg =1":                      "a name is not empty",
		"--shm-size 512":                      "with a unit",
	} {
		if err := Check(describeDockerJob(t, flags)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %q", flags, err, want)
		}
	}
}

func TestCheckRefusesUnknownFields(t *testing.T) {
	spec := describeDockerJob(t, "--pull")
	spec.GetDocker().ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1))
	if err := Check(spec); err == nil || !strings.Contains(err.Error(), "field 99 of DockerJob") {
		t.Errorf("error %v", err)
	}
}
