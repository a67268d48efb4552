package cli

import (
	_ "embed"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	gomod "golang.org/x/mod/module"

	"github.com/weirbuild/weir/proto/pb"
)

// The linker flags of a build may set these variables. Otherwise they come from the source archive
// or from Go's build information.
var (
	Version = "dev"
	Commit  string // the commit's hash
	Date    string // the commit's date, in RFC 3339 format
)

// tagged holds the version of the last tag, and the commit and date of its source.
//
//go:embed tag.txt
var tagged string

// archived has the commit, its date and its tag once git archive has filled them in.
//
//go:embed archive.txt
var archived string

func init() {
	if Commit != "" {
		return
	}
	version, commit, date := versionFromArchive(archived, tagged)
	if info, ok := debug.ReadBuildInfo(); ok && commit == "" {
		version, commit, date = versionFromBuildInfo(info, tagged)
	}
	Commit, Date = commit, date
	if Version == "dev" {
		Version = version
	}
}

// versionFromArchive returns the version, commit and date if the source came from git archive.
// Otherwise the commit is empty.
func versionFromArchive(archived, tagged string) (version, commit, date string) {
	fields := strings.Fields(archived)
	if len(fields) < 2 || strings.HasPrefix(archived, "$") {
		return "dev", "", ""
	}
	if tag := strings.Fields(tagged); len(tag) == 3 && slices.Contains(fields[2:], tag[0]) {
		return strings.TrimPrefix(tag[0], "v"), tag[1], tag[2]
	}
	return shortCommit(fields[0]), fields[0], fields[1]
}

// versionFromBuildInfo reads the version, commit and date from Go's build information. go build in
// a checkout records the commit. go install records only the version, so the commit of a tagged
// version comes from tagged.
func versionFromBuildInfo(info *debug.BuildInfo, tagged string) (version, commit, date string) {
	main := info.Main.Version
	dirty := false
	if tag := strings.Fields(tagged); len(tag) == 3 && tag[0] == main {
		commit, date = tag[1], tag[2]
	}
	if gomod.IsPseudoVersion(main) {
		commit, _ = gomod.PseudoVersionRev(main)
		if at, err := gomod.PseudoVersionTime(main); err == nil {
			date = at.Format(time.RFC3339)
		}
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value
		case "vcs.time":
			date = s.Value
		case "vcs.modified":
			dirty = s.Value == "true"
		}
	}
	switch {
	case main != "" && main != "(devel)" && !gomod.IsPseudoVersion(main):
		return strings.TrimPrefix(main, "v"), commit, date
	case commit == "":
		return "dev", "", ""
	case dirty:
		return shortCommit(commit) + "-dirty", commit, date
	}
	return shortCommit(commit), commit, date
}

func shortCommit(commit string) string { return commit[:min(len(commit), 7)] }

// buildRevision returns the source revision that this program reports to the cluster.
func buildRevision() *pb.Revision {
	r := &pb.Revision{Commit: Commit}
	if at, err := time.Parse(time.RFC3339, Date); err == nil {
		r.CommittedMs = at.UnixMilli()
	}
	return r
}
