package gitsource

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// tag is a tag of a repository. An annotated tag has a hash of its own.
type tag struct {
	ref    string // refs/tags/...
	hash   string
	target string // the object that an annotated tag names; "" for others
}

// marks reports whether the tag names one of some commits.
func (t tag) marks(commits []string) bool {
	return slices.Contains(commits, t.hash) || slices.Contains(commits, t.target)
}

// A checkout has the tags that the server has now, like a fresh clone. So the server is asked
// even if the cache has all commits: releases are often tagged after their commit was built.
const (
	maxTags    = 1 << 20
	askTagsFor = 20 * time.Second // if the server does not answer by then, a job that has its commits uses the known tags
	// submoduleTags is how long the known tags of a submodule are used, since there may be a
	// hundred submodules.
	submoduleTags = time.Hour
)

// tagList reads the output of git ls-remote and git show-ref: lines with HASH REF. The line
// after an annotated tag has the tag's target and a REF that ends with ^{}.
type tagList struct {
	tags []tag
	rest []byte // an incomplete line
}

func (l *tagList) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	for {
		line, rest, whole := bytes.Cut(l.rest, []byte("\n"))
		if !whole {
			return len(p), nil
		}
		l.add(string(line))
		l.rest = rest
		if len(l.tags) > maxTags {
			return 0, failure("the repository has more than %d tags", maxTags)
		}
	}
}

// add reads a line. Lines that are not tags are git's warnings.
func (l *tagList) add(line string) {
	hash, ref, _ := strings.Cut(strings.Replace(line, "\t", " ", 1), " ")
	if !isHash(hash) || !strings.HasPrefix(ref, "refs/tags/") {
		return
	}
	if name, peeled := strings.CutSuffix(ref, "^{}"); !peeled {
		l.tags = append(l.tags, tag{ref: ref, hash: hash})
	} else if n := len(l.tags); n > 0 && l.tags[n-1].ref == name {
		l.tags[n-1].target = hash
	}
}

// serverTags returns the server's tags. If the server does not tell them, why gives the reason.
func (c *clone) serverTags(ctx context.Context, r Request) (tags []tag, why string, err error) {
	if !r.Tags || r.submodule && time.Since(c.tagged()) < submoduleTags {
		return nil, "", nil
	}
	asked, cancel := context.WithTimeout(ctx, askTagsFor)
	defer cancel()
	var list tagList
	said, ok, err := c.listRemote(asked, &list, "--tags")
	switch {
	case ctx.Err() != nil:
		return nil, "", err
	case asked.Err() != nil:
		return nil, fmt.Sprintf("no answer within %v", askTagsFor), nil
	case err != nil:
		return nil, "", err
	case !ok:
		return nil, lastWords(said), nil
	}
	return append([]tag{}, list.tags...), "", nil // never nil, because the server has answered
}

// ownTags returns the clone's tags.
func (c *clone) ownTags(ctx context.Context) ([]tag, error) {
	var list tagList
	_, _, err := c.git(ctx, command{dir: c.dir, log: &list, env: []string{"GIT_DIR=" + c.bare}, args: []string{"show-ref", "--tags", "--dereference"}})
	return list.tags, err // it fails if there are none
}

// sayOldTags warns in the job's log that its tags may be old.
func (c *clone) sayOldTags(silent string) error {
	if silent == "" {
		return nil
	}
	_, err := fmt.Fprintf(c.out, "The tags of %s may be out of date, as the server could not be asked: %s\n", c.url, silent)
	return err
}

// lackingTags returns the refs to fetch for the clone's tags: all tags or, without history,
// those of the requested commits.
func (c *clone) lackingTags(ctx context.Context, r Request) (refs []string, err error) {
	if !r.Tags || c.theirs == nil {
		return nil, nil
	}
	own, err := c.ownTags(ctx)
	if err != nil {
		return nil, err
	}
	if !c.shallow {
		if slices.Equal(own, c.theirs) {
			return nil, c.noteTags()
		}
		return []string{allTags}, nil
	}
	commits := slices.Concat(r.Commits, c.commits)
	for _, t := range c.theirs {
		if t.marks(commits) && !slices.Contains(own, t) {
			refs = append(refs, "+"+t.ref+":"+t.ref)
		}
	}
	return refs, nil
}

const allTags = "+refs/tags/*:refs/tags/*"

// exported returns the tags for a checkout. The clone is locked.
func (c *clone) exported(ctx context.Context, r Request) ([]tag, error) {
	if !r.Tags {
		return nil, nil
	}
	tags, err := c.ownTags(ctx)
	if c.shallow {
		tags = slices.DeleteFunc(tags, func(t tag) bool {
			return !t.marks(c.commits) || c.theirs != nil && !slices.Contains(c.theirs, t)
		})
	}
	return tags, err
}

// writeTags writes a new repository's tags to one file, since there may be thousands.
func writeTags(gitDir string, tags []tag) error {
	if len(tags) == 0 {
		return nil
	}
	text := bytes.NewBufferString("# pack-refs with: peeled fully-peeled sorted \n")
	for _, t := range tags {
		fmt.Fprintf(text, "%s %s\n", t.hash, t.ref)
		if t.target != "" {
			fmt.Fprintf(text, "^%s\n", t.target)
		}
	}
	return os.WriteFile(filepath.Join(gitDir, "packed-refs"), text.Bytes(), 0o644)
}

// tidyTags packs the refs of a fetch into one file, since there may be thousands.
func (c *clone) tidyTags(ctx context.Context) error {
	said, ok, err := c.in(ctx, "pack-refs", "--all")
	if err == nil && !ok {
		err = fmt.Errorf("pack refs of clone: %s", lastWords(said))
	}
	return errors.Join(err, c.noteTags())
}

// tagged returns when the clone last got the server's tags.
func (c *clone) tagged() time.Time {
	info, err := os.Stat(filepath.Join(c.bare, "weir-tags"))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

func (c *clone) noteTags() error {
	name, now := filepath.Join(c.bare, "weir-tags"), time.Now()
	err := os.Chtimes(name, now, now)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.WriteFile(name, nil, 0o600)
	}
	if err != nil {
		return fmt.Errorf("note that the clone has all tags: %w", err)
	}
	return nil
}
