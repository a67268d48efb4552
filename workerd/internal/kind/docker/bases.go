//go:build linux

package docker

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// baseImageScanner finds the base images of a build in docker's output, which is written to it. With the
// classic builder, the output of steps can mislead it.
type baseImageScanner struct {
	line   []byte // an unfinished line
	step   string // the classic builder's latest "Step" line
	from   string // the base image in a step of the classic builder, until its digest is printed
	pinned []string
	local  []localImage

	// onImage is called with the name or short id of each image that the classic builder starts or copies from; may be nil.
	onImage func(image string)
	guard   *runGuard // is told when the classic builder runs a step; may be nil
}

// localImage is a base image that the daemon already had, or whose digest it does not print.
type localImage struct {
	id   string // the image's id, or its name if the daemon knows it by name
	name string // as written in the Dockerfile
}

var (
	stepLine     = lazyregexp.New(`^#[0-9]+ (\[.*)`)
	pinnedBase   = lazyregexp.New(`^\[[^\]]*\] FROM (\S+@sha256:[0-9a-f]{64})$`)
	metadataBase = lazyregexp.New(`^\[(?:\S+ )?internal\] load metadata for (\S+)$`)
	classicBase  = lazyregexp.New(`(?i)^Step [0-9]+/[0-9]+ : FROM (?:--platform=\S+ )?(\S+)`)
	classicCopy  = lazyregexp.New(`(?i)^Step [0-9]+/[0-9]+ : COPY (?:--\S+ )*--from="?([^\s"]+)`)
	classicImage = lazyregexp.New(`^ ---> ([0-9a-f]{12})$`)
)

// maxBaseLine is longer than any line with an image's name.
const maxBaseLine = 4096

// Write implements io.Writer.
func (b *baseImageScanner) Write(p []byte) (int, error) {
	written := len(p)
	for {
		line, rest, ended := bytes.Cut(p, []byte("\n"))
		b.line = append(b.line, line[:min(len(line), maxBaseLine-len(b.line))]...)
		if !ended {
			return written, nil
		}
		b.parseLine(string(b.line))
		b.line = b.line[:0]
		p = rest
	}
}

// parseStepName reads the name of a BuildKit step.
func (b *baseImageScanner) parseStepName(step string) {
	if m := pinnedBase.FindStringSubmatch(step); m != nil {
		b.pinned = append(b.pinned, m[1])
	}
	if m := metadataBase.FindStringSubmatch(step); m != nil {
		b.local = append(b.local, localImage{m[1], m[1]})
	}
}

func (b *baseImageScanner) parseLine(line string) {
	if m := stepLine.FindStringSubmatch(line); m != nil {
		b.parseStepName(m[1])
	}
	if strings.HasPrefix(line, "Step ") {
		b.step = line
		b.from = ""
	}
	if strings.HasPrefix(line, " ---> Running in ") && classicRunStep.MatchString(b.step) {
		b.guard.noteStart(b.step)
	}
	if m := classicBase.FindStringSubmatch(line); m != nil {
		b.from = m[1]
	}
	if m := classicImage.FindStringSubmatch(line); m != nil && b.from != "" {
		b.local = append(b.local, localImage{m[1], b.from})
		b.from = ""
		b.reportImage(m[1])
	}
	// The builder resolves the name between the step's first line and its last.
	if strings.HasPrefix(line, "Step ") || strings.HasPrefix(line, " ---> ") {
		if m := classicCopy.FindStringSubmatch(b.step); m != nil {
			b.reportImage(m[1])
		}
	}
}

func (b *baseImageScanner) reportImage(image string) {
	if b.onImage != nil {
		b.onImage(image)
	}
}

// isPinned reports whether BuildKit has printed the digest of an image. BuildKit may omit the tag.
func (b *baseImageScanner) isPinned(image string) bool {
	return slices.ContainsFunc(b.pinned, func(p string) bool {
		return p == image || strings.HasPrefix(p, strings.TrimSuffix(image, ":latest")+"@") || strings.HasPrefix(p, image+"@")
	})
}

// reportBaseImages reports the base images of a build, and logs those whose digest the engine has not
// logged. An image that is in no registry has no digest.
func (p *Program) reportBaseImages(ctx context.Context, r Request, b *baseImageScanner, out io.Writer) error {
	if r.OnBaseImage == nil {
		return nil
	}
	for _, image := range b.pinned {
		r.OnBaseImage(image)
	}
	for _, image := range b.local {
		if b.isPinned(image.name) {
			continue
		}
		output, ok, err := p.queryDocker(ctx, "image", "inspect", "--format", "{{json .RepoDigests}}", "--", image.id)
		if err != nil {
			return err
		}
		var digests []string
		if !ok || json.Unmarshal([]byte(output), &digests) != nil || len(digests) == 0 {
			continue
		}
		pinned := pinToDigest(image.name, digests)
		r.OnBaseImage(pinned)
		if _, err := fmt.Fprintf(out, logtext.BasedOn+"%s\n", pinned); err != nil {
			return err
		}
	}
	return nil
}

// pinToDigest returns an image's name with its digest in the same repository. If there is none, as when the
// name came from a variable, it uses the first digest.
func pinToDigest(image string, digests []string) string {
	tag, err := name.NewTag(image)
	for _, d := range digests {
		if known, bad := name.NewDigest(d); err == nil && bad == nil && known.Context().Name() == tag.Context().Name() {
			return dockerHubName(tag.Name()) + "@" + known.DigestStr()
		}
	}
	if known, err := name.NewDigest(digests[0]); err == nil {
		return dockerHubName(known.Name())
	}
	return digests[0]
}

// dockerHubName returns the name that the engines use for an image of Docker Hub.
func dockerHubName(image string) string {
	if rest, ok := strings.CutPrefix(image, name.DefaultRegistry+"/"); ok {
		return "docker.io/" + rest
	}
	return image
}
