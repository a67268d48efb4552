package jobkind

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

// Features is a set of job options that not every worker supports. A job requires the
// features that it uses, a worker announces those that it supports, and the cluster grants a
// job only to a worker that has them all. Only the names of features travel or are stored,
// never these numbers.
type Features uint64

// The features of jobs.
const (
	ConcurrencyKey Features = 1 << iota
	Limits
	Pull
	ShmSize
	AnyGitAddress
	SeveralPushes
	SeveralPlatforms
	ContextDir
	NoCache
	BuildKit
	AnyBuildArgName
	Artifacts
	Inputs
	Upload
	Caches
	PrivateNetwork
	Services
	GitCredentials
	Secrets
	RequireArtifacts
	CacheKey
	Streams
	Terminal
	AllowShell
	ServiceOrder
	ServiceFiles
	ContainerUser
	KeepFailed
	Reopen
	Layers
	Workspace
	Forward
	LiveEdits
	Prompts
	Prepare
	Sharing
	NoSubmodules
	AtMostOnce
	Git
	OnlyReadsCaches
	Donors
	ImageLabels
	Platform
	CIRun
	SecretEnv
	SharingRules
	StepChanges
	WorkspaceSteps

	// AllFeatures is the set of features that this program knows, except those of PlatformFeature.
	AllFeatures Features = 1<<iota - 1
)

// unannounced holds the features that a worker has unless it lists them as missing. The gateway announces
// neither for OCluster's workers.
const unannounced = Git | Secrets

// laterLevels has the feature levels of the features that release.BaseLevel lacks. A new feature needs an entry.
var laterLevels = map[Features]uint32{SharingRules: 23, StepChanges: 23, WorkspaceSteps: 23}

// featureInfo describes one feature. A new feature needs a constant above, and a row in features.
type featureInfo struct {
	feature Features
	name    string // as sent in WorkerHello.features; must never change
	words   string // how messages to users refer to the feature
	usedBy  func(*pb.JobSpec) bool
}

var features = append([]featureInfo{
	{ConcurrencyKey, "concurrency", "concurrency keys", func(s *pb.JobSpec) bool { return s.GetConcurrency() != nil }},
	{Limits, "limits", "--cpu, --memory or --pids", usesLimits},
	{Pull, "pull", "--pull", (*pb.JobSpec).GetPull},
	{ShmSize, "shm-size", "--shm-size", func(s *pb.JobSpec) bool { return s.GetShmBytes() != 0 }},
	{AnyGitAddress, "any-git-address", "this form of repository address (write SCHEME://HOST/PATH)", usesExtendedAddress},
	{SeveralPushes, "several-pushes", "more than one --push", func(s *pb.JobSpec) bool { return len(s.GetDocker().GetMorePushes()) > 0 }},
	{SeveralPlatforms, "several-platforms", "more than one --platform",
		func(s *pb.JobSpec) bool { return len(s.GetDocker().GetMorePlatforms()) > 0 }},
	{ContextDir, "context-dir", "--dir for Dockerfiles", func(s *pb.JobSpec) bool { return s.GetDocker().GetDir() != "" }},
	{NoCache, "no-cache", "--no-cache", func(s *pb.JobSpec) bool { return s.GetDocker().GetNoCache() }},
	{BuildKit, "buildkit", "jobs that ask for BuildKit", func(s *pb.JobSpec) bool { return s.GetDocker().GetBuildkit() }},
	{AnyBuildArgName, "any-build-arg-name",
		"build argument names with characters other than letters, digits and '_'", usesUnusualBuildArgName},
	{Artifacts, "artifacts", "--artifact", func(s *pb.JobSpec) bool { return len(s.GetArtifacts()) > 0 || s.GetWorkspace() != nil }},
	{Inputs, "inputs", "--input", func(s *pb.JobSpec) bool { return len(s.GetInputs()) > 0 }},
	{Upload, "upload", "--upload", func(s *pb.JobSpec) bool { return s.GetUpload() != "" }},
	{Caches, "caches", "--cache", func(s *pb.JobSpec) bool { return len(s.GetCaches()) > 0 }},
	{PrivateNetwork, "private-network", "--network private", usesPrivateNetwork},
	{Services, "services", "--service", func(s *pb.JobSpec) bool { return len(s.GetServices()) > 0 }},
	{GitCredentials, "git-credentials", "git credentials of the job's own",
		func(s *pb.JobSpec) bool { return s.GetGit().GetCredentialsSecret() != "" }},
	{RequireArtifacts, "require-artifacts", "--require-artifacts", (*pb.JobSpec).GetRequireArtifacts},
	{Secrets, "secrets", "secrets", func(s *pb.JobSpec) bool { return s.GetSealed() != nil }},
	{Git, "git", "git repositories", func(s *pb.JobSpec) bool { return s.GetGit() != nil }},
	{CacheKey, "cache-key", "--cache-key", func(s *pb.JobSpec) bool { return s.GetCacheKey() != "" }},
	{Streams, "streams", "weir exec", func(s *pb.JobSpec) bool { return s.GetStreams() || s.GetJoinsErrors() }},
	{Terminal, "terminal", "a terminal", func(s *pb.JobSpec) bool { return s.GetTerminal() != nil }},
	{AllowShell, "allow-shell", "--allow-shell", (*pb.JobSpec).GetAllowShell},
	{ServiceOrder, "service-after", "--service-after", usesServiceOrder},
	{ServiceFiles, "service-file", "--service-file", usesServiceFiles},
	{ContainerUser, "user", "--user", func(s *pb.JobSpec) bool { return s.GetSandbox().GetUser() != "" }},
	{KeepFailed, "keep-failed", "--keep-failed", func(s *pb.JobSpec) bool { return s.GetKeepFailedMs() != 0 }},
	{Layers, "layers", "uploads in layers, or with --include-git", func(s *pb.JobSpec) bool { return s.GetLayers() != nil }},
	{Workspace, "workspace", "workspaces", func(s *pb.JobSpec) bool { return s.GetWorkspace() != nil }},
	{Forward, "forward", "--forward", (*pb.JobSpec).GetForwardsPorts},
	{LiveEdits, "live-edits", "--live", func(s *pb.JobSpec) bool { return s.GetWorkspace().GetFollowsEdits() }},
	{Prompts, "prompts", "a shell whose changes come back at its prompt",
		func(s *pb.JobSpec) bool { return s.GetWorkspace().GetHasPrompts() }},
	{Prepare, "prepare", "the key prepare of .weir.yaml", func(s *pb.JobSpec) bool { return s.GetPrepare() != "" }},
	{Sharing, "sharing", "a command in another job's workspace", func(s *pb.JobSpec) bool {
		return s.GetWorkspace().GetShares() != 0 || s.GetWorkspace().GetIsLive()
	}},
	{NoSubmodules, "no-submodules", "--no-submodules", func(s *pb.JobSpec) bool { return s.GetGit().GetNoSubmodules() }},
	{AtMostOnce, "at-most-once", "--at-most-once", (*pb.JobSpec).GetAtMostOnce},
	{OnlyReadsCaches, "only-reads-caches", "--cache-branch", (*pb.JobSpec).GetOnlyReadsCaches},
	{Donors, "donors", "uploads that build on earlier ones", func(s *pb.JobSpec) bool { return len(s.GetLayers().GetDonors()) > 0 }},
	{ImageLabels, "image-labels", "--image-label", func(s *pb.JobSpec) bool { return len(s.GetDocker().GetImageLabels()) > 0 }},
	{Reopen, "reopen", "a shell where a finished job ran", func(s *pb.JobSpec) bool { return s.GetReopens() != 0 || s.GetKeptOn() != "" }},
	{Platform, "platform", "--platform without a Dockerfile", func(s *pb.JobSpec) bool { return s.GetPlatform() != "" }},
	{CIRun, "ci-run", "weir run --ci inside CI", func(s *pb.JobSpec) bool { return s.GetCiRun() != nil }},
	{SecretEnv, "secret-env", "--secret-env", func(s *pb.JobSpec) bool { return len(s.GetSecretEnv()) > 0 }},
	{SharingRules, "sharing-rules", "one workspace for all commands of a tree",
		func(s *pb.JobSpec) bool { return s.GetWorkspace().GetRules() != nil }},
	{StepChanges, "step-changes", "a CI step whose changes come back", func(s *pb.JobSpec) bool { return s.GetCiRun().GetReturnsChanges() }},
	{WorkspaceSteps, "workspace-steps", "weir exec inside CI", IsWorkspaceStep},
}, listPlatformFeatures()...)

func usesServiceOrder(s *pb.JobSpec) bool {
	return slices.ContainsFunc(s.GetServices(), func(v *pb.Service) bool { return len(v.GetAfter()) > 0 })
}

func usesServiceFiles(s *pb.JobSpec) bool {
	return slices.ContainsFunc(s.GetServices(), func(v *pb.Service) bool { return len(v.GetFiles()) > 0 })
}

func usesLimits(s *pb.JobSpec) bool {
	l := s.GetLimits()
	return l.GetCpuMillis() != 0 || l.GetMemoryBytes() != 0 || l.GetPids() != 0
}

func usesPrivateNetwork(s *pb.JobSpec) bool {
	isPrivateSandbox := s.GetSandbox().GetNetwork() == spec.PrivateNetwork
	commandNamesNetwork := s.GetCommand().GetNetwork() != "" || s.GetSandbox().GetCommand().GetNetwork() != ""
	return isPrivateSandbox || commandNamesNetwork || hasPrivateStep(s.GetObuilder().GetSpec())
}

// hasPrivateStep reports whether an OBuilder spec asks for a private network. A substring check
// avoids parsing most specs.
func hasPrivateStep(text string) bool {
	if !strings.Contains(text, spec.PrivateNetwork) {
		return false
	}
	parsed, err := spec.Parse(text)
	return err == nil && parsed.UsesNetwork(spec.PrivateNetwork)
}

func usesExtendedAddress(s *pb.JobSpec) bool {
	if s.GetGit() == nil {
		return false
	}
	address, err := gitaddress.Parse(s.Git.Url)
	return err == nil && address.Extended
}

// usualBuildArgName matches the names that every release accepts.
var usualBuildArgName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`)

func usesUnusualBuildArgName(s *pb.JobSpec) bool {
	return slices.ContainsFunc(s.GetDocker().GetBuildArgs(), func(a *pb.EnvVar) bool { return !usualBuildArgName.MatchString(a.GetName()) })
}

// Required returns the features that a job uses.
func Required(spec *pb.JobSpec) (set Features) { return RequiredOfWorker(spec) &^ Git }

// RequiredOfWorker is like Required, but includes Git. A worker lacks that feature
// only while its git is broken.
func RequiredOfWorker(spec *pb.JobSpec) (set Features) {
	for _, f := range features {
		if f.usedBy(spec) {
			set |= f.feature
		}
	}
	return set
}

// RequiredByBytes is Required for a marshalled specification. An unreadable specification requires
// no features, and its worker refuses it.
func RequiredByBytes(spec []byte) Features {
	var s pb.JobSpec
	if proto.Unmarshal(spec, &s) != nil {
		return 0
	}
	return Required(&s)
}

// Supported returns a worker's features, omitting any that this program does not know.
func Supported(hello *pb.WorkerHello) (set Features) {
	for _, f := range features {
		isSupported := slices.Contains(hello.GetFeatures(), f.name)
		if unannounced.Has(f.feature) {
			isSupported = WhyMissing(hello.GetMissing(), f.feature) == ""
		}
		if isSupported {
			set |= f.feature
		}
	}
	return set
}

// Named returns the feature that workers announce by a name; 0 if this program does not know it.
func Named(name string) Features {
	for _, f := range features {
		if f.name == name {
			return f.feature
		}
	}
	return 0
}

// WhyMissing returns a worker's reason for lacking the first of the wanted features that it lists as
// missing; "" if it lists none of them.
func WhyMissing(missing []*pb.MissingFeature, wanted Features) string {
	for _, m := range missing {
		if Named(m.GetName())&wanted != 0 {
			return cmp.Or(m.GetWhy(), "it gives no reason")
		}
	}
	return ""
}

// Has reports whether the set contains all of the wanted features.
func (set Features) Has(wanted Features) bool { return wanted&^set == 0 }

// Names returns the names by which a worker announces the features.
func (set Features) Names() (names []string) {
	for _, f := range features {
		if set.Has(f.feature) {
			names = append(names, f.name)
		}
	}
	return names
}

// Level returns the feature level from which a cluster understands all of the features.
func (set Features) Level() uint32 {
	level := uint32(release.BaseLevel)
	for feature, later := range laterLevels {
		if set.Has(feature) {
			level = max(level, later)
		}
	}
	return level
}

// Above returns the features of the set that need more than a feature level, which is at least release.BaseLevel.
func (set Features) Above(level uint32) (above Features) {
	for feature, later := range laterLevels {
		if later > level {
			above |= set & feature
		}
	}
	return above
}

// String describes the features in the user's terms, such as flag names.
func (set Features) String() string {
	if set.Has(Platform) { // Whoever does not know the flag lacks every platform.
		set &^= allPlatforms
	}
	var words []string
	for _, f := range features {
		if set.Has(f.feature) {
			words = append(words, f.words)
		}
	}
	return strings.Join(words, " and ")
}

// Remedy returns advice on how to get workers that have the features.
func (set Features) Remedy() string {
	if set.Has(Limits) {
		return "limits need an up-to-date worker that is root and can write to cgroups; run weir worker check on the workers"
	}
	if set == Terminal {
		return "run the command with --no-tty, or add a worker that has terminals"
	}
	if set != 0 && allPlatforms.Has(set) {
		return "add a worker whose CPU and container runtime can run such programs"
	}
	return "upgrade the workers"
}
