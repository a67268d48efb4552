//go:build linux

package sandbox_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The places, other than Docker, in which the probe script runs. The values are their names in the
// manual.
const (
	imageJob     = "`--image`"
	obuilderStep = "OBuilder"
	hostJob      = "host"

	// A place with --isolate has all differences of the same place without it, plus its own.
	isolated         = "isolated "
	isolatedImageJob = isolated + imageJob
	isolatedStep     = isolated + obuilderStep
)

// difference is an intended difference from `docker run --init --network none`.
type difference struct {
	probes string // names of the probes that show the difference
	places []string
	reason string
	varies bool // on some machines, the results are the same
}

var differences = []difference{
	{probes: "core-dumps", places: []string{imageJob, obuilderStep, hostJob}, varies: true,
		reason: "Core dumps are off, because they would contain the job's secrets."},
	{probes: "open-files", places: []string{imageJob, obuilderStep, hostJob}, varies: true,
		reason: "The soft limit is 1024 in containers, as in a login shell, and the worker's on the host. `ulimit -n` raises it."},
	{probes: "ci-variables", places: []string{imageJob, hostJob},
		reason: "weir sets `CI` and `LANG` for commands."},
	{probes: "git-is-clean git-describe", places: []string{obuilderStep},
		reason: "A spec's source has no `.git`, which differs between checkouts and would defeat the cache."},
	{probes: "hostname-file mount-table", places: []string{obuilderStep},
		reason: "`/etc/hostname` and `/etc/mtab` are the image's, because a step's files become its result."},
	{probes: "hostname-variable", places: []string{obuilderStep, hostJob},
		reason: "`HOSTNAME` is only set for container jobs."},
	{probes: "make-device high-owner", places: []string{isolatedImageJob, isolatedStep, hostJob},
		reason: "Only the machine's root can make device files, or give files to ids above 65535."},
	{probes: "user capabilities change-owner change-user install add-host serve-port-80 user-binds-port-81 set-file-capability", places: []string{hostJob},
		reason: "A host job runs as `--job-user`, never as root."},
	{probes: "gain-privileges", places: []string{hostJob},
		reason: "A host job cannot gain privileges, so `sudo` does not work."},
	{probes: "image-variable image-file-capability rename-image-directory", places: []string{hostJob},
		reason: "A host job has no image."},
	{probes: "interfaces hostname-file mount-table shm-size tmp", places: []string{hostJob}, varies: true,
		reason: "A host job uses the machine's network and `/etc`, and without the protection `tmp` also `/dev/shm` and `/tmp`."},
}

func TestManualListsTheDifferences(t *testing.T) {
	want := "| probes | jobs | reason |\n|---|---|---|\n"
	for _, d := range differences {
		want += fmt.Sprintf("| `%s` | %s | %s |\n", strings.ReplaceAll(d.probes, " ", "`, `"), strings.Join(d.places, ", "), d.reason)
	}
	manual, err := os.ReadFile("../../../../docs/containers.md")
	if err != nil || !strings.Contains(string(manual)+"\n", "\n\n"+want+"\n") {
		t.Errorf("docs/containers.md (%v) does not have this table:\n%s", err, want)
	}
}
