package jobkind

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/proto/pb"
)

// firstFields lists, by message, the fields that every release knows.
var firstFields = map[protoreflect.Name]string{
	"JobSpec": "command obuilder sandbox docker custom git cache_hint urgent slots time_limit_ms labels log_limit_bytes sealed " +
		"wait_limit_ms concurrency priority retry_exit_codes limits cancel_on_disconnect",
	"CommandJob": "argv env dir", "ObuilderJob": "spec", "SandboxJob": "command image network", "CustomJob": "kind payload",
	"DockerJob":  "contents path build_args target platform squash include_git push cache_from cache_to",
	"GitContext": "url commits no_history", "EnvVar": "name value", "Label": "name value", "SealedSecrets": "key ids box",
	"Concurrency": "key most", "Limits": "cpu_millis memory_bytes pids",
	"Service":     "name image env ports args", // came with JobSpec.services, whose feature covers them
	"ServiceFile": "source target",             // came with Service.files, whose feature covers them

	"UploadLayers": "files git tree project", "Workspace": "id command fresh write_back last_worker written_back written_back_ns",

	// These came with JobSpec.terminal, whose feature covers them.
	"Terminal": "term size", "WindowSize": "rows columns",

	"CIRun": "variables checks_sources", // came with JobSpec.ci_run, whose feature covers them

	"SharingRules": "previous is_hook is_spare", // came with Workspace.rules, whose feature covers them
}

// eachMessage calls visit for each message that a spec can contain, with a spec that contains it.
func eachMessage(visit func(spec *pb.JobSpec, m protoreflect.Message)) {
	var descend func(path []protoreflect.FieldDescriptor)
	descend = func(path []protoreflect.FieldDescriptor) {
		spec := &pb.JobSpec{}
		m := spec.ProtoReflect()
		for _, f := range path {
			if f.IsList() {
				m = m.Mutable(f).List().AppendMutable().Message()
			} else {
				m = m.Mutable(f).Message()
			}
		}
		visit(spec, m)
		for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
			if f := fields.Get(i); f.Message() != nil {
				descend(append(slices.Clone(path), f))
			}
		}
	}
	descend(nil)
}

// Every new field of a job spec needs a feature. Otherwise older nodes and workers would accept the
// job and ignore the field.
func TestFeaturesCoverEveryNewField(t *testing.T) {
	samples := map[protoreflect.Kind]protoreflect.Value{
		protoreflect.BoolKind:   protoreflect.ValueOfBool(true),
		protoreflect.StringKind: protoreflect.ValueOfString("x"),
		protoreflect.Int64Kind:  protoreflect.ValueOfInt64(1),
		protoreflect.Uint32Kind: protoreflect.ValueOfUint32(1),
		protoreflect.Uint64Kind: protoreflect.ValueOfUint64(1),
	}
	eachMessage(func(spec *pb.JobSpec, m protoreflect.Message) {
		for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
			f := fields.Get(i)
			if slices.Contains(strings.Fields(firstFields[m.Descriptor().Name()]), string(f.Name())) {
				continue
			}
			before := Required(spec)
			switch {
			case f.IsList() && f.Message() != nil:
				m.Mutable(f).List().AppendMutable()
			case f.IsList():
				m.Mutable(f).List().Append(samples[f.Kind()])
			case f.Message() != nil:
				m.Mutable(f)
			default:
				m.Set(f, samples[f.Kind()])
			}
			if Required(spec)&^before == 0 {
				t.Errorf("%s requires no feature: add one to the table in features.go", f.FullName())
			}
			m.Clear(f)
		}
	})
}

func TestUnknownFieldsAreRefusedAtAnyDepth(t *testing.T) {
	eachMessage(func(spec *pb.JobSpec, m protoreflect.Message) {
		if err := CheckKnown(spec); err != nil {
			t.Errorf("%v: %v", spec, err)
		}
		m.SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1))
		want := "field 99 of " + string(m.Descriptor().Name())
		if err := CheckKnown(spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want one about %s", err, want)
		}
	})
}

func TestValuesThatRequireAFeature(t *testing.T) {
	buildArg := func(name string) *pb.JobSpec {
		return &pb.JobSpec{Kind: &pb.JobSpec_Docker{Docker: &pb.DockerJob{BuildArgs: []*pb.EnvVar{{Name: name}}}}}
	}
	for spec, want := range map[*pb.JobSpec]Features{
		{Git: &pb.GitContext{Url: "ssh://git@example.org/app"}}: 0,
		{Git: &pb.GitContext{Url: "git@example.org:app"}}:       AnyGitAddress,
		{Concurrency: &pb.Concurrency{Key: "k"}, Pull: true}:    ConcurrencyKey | Pull,
		buildArg("MY_ARG"): 0,
		buildArg("my-arg"): AnyBuildArgName,
	} {
		data, err := proto.Marshal(spec)
		if got := RequiredByBytes(data); err != nil || got != want {
			t.Errorf("%v requires %q (%v), want %q", spec, got, err, want)
		}
	}
}

func TestSupportedFeatures(t *testing.T) {
	for hello, want := range map[*pb.WorkerHello]Features{
		{}: 0,
		{Features: []string{"pull", "of-a-later-release"}}: Pull,
		{Features: AllFeatures.Names()}:                    AllFeatures,
	} {
		if got := Supported(hello); got != want|Secrets|Git {
			t.Errorf("%v supports %q, want %q", hello, got, want|Secrets|Git)
		}
	}
}

// A feature without a level would reach nodes that do not know it.
func TestFeaturesAfterTheBaseLevelHaveTheirLevel(t *testing.T) {
	const lastOfBaseLevel = SecretEnv
	for feature := lastOfBaseLevel << 1; AllFeatures.Has(feature); feature <<= 1 {
		if feature.Level() <= release.BaseLevel {
			t.Errorf("%v needs an entry in laterLevels", feature)
		}
	}
}

func TestLevelIsThatOfTheNewestFeature(t *testing.T) {
	for set, want := range map[Features]uint32{0: release.BaseLevel, Limits: release.BaseLevel, Limits | CIRun: release.BaseLevel} {
		if level := set.Level(); level != want {
			t.Errorf("%q need level %d, want %d", set, level, want)
		}
	}
}

func TestJobNeedsWorkerThatRunsItsPlatform(t *testing.T) {
	if AllFeatures&allPlatforms != 0 {
		t.Fatal("the features have grown into the platforms' bits: make Features wider")
	}
	worker := Supported(&pb.WorkerHello{Features: (AllFeatures | PlatformFeature("linux/arm64")).Names()})
	for _, name := range ContainerPlatforms() {
		if fits := worker.Has(Required(&pb.JobSpec{Platform: name})); fits != (name == "linux/arm64") {
			t.Errorf("an arm64 worker takes a job for %s: %v", name, fits)
		}
	}
	dockerfile := &pb.JobSpec{Kind: &pb.JobSpec_Docker{Docker: &pb.DockerJob{Platform: "linux/arm/v7"}}}
	if got := Required(dockerfile); got != 0 {
		t.Errorf("a Dockerfile, which may be cross-built, requires %q", got)
	}
}
