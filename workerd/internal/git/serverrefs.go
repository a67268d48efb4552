package git

import (
	"bufio"
	"context"
	"io"
	"math"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// maxOtherRefs is how many refs that are neither branches nor tags, such as those of pull requests,
// cost about as much as a second request to the server.
const maxOtherRefs = 1000

// listServerRefs asks the server for the refs that the job may look at.
//
// git ls-remote names the default branch only if the server sends all its refs, because the client
// applies the patterns. If the server has many refs besides branches and tags, the worker therefore
// asks for the default branch separately.
func (c *clone) listServerRefs(ctx context.Context, r Request) (err error) {
	if !r.Tags {
		return nil
	}
	options := []string{"--tags"}
	head := ""
	if r.needsBranches() {
		if head, err = c.traceDefaultBranch(ctx); err != nil {
			return err
		}
		options = append(options, "--heads")
		if head == "" {
			options = []string{"--symref"}
		}
	}
	list := refList{head: head}
	output, ok, err := c.listRefs(ctx, &list, options...)
	if err == nil && !ok {
		if err = c.diagnoseServer(ctx, output); err == nil {
			err = c.recordBrokenFetch(output)
		}
	}
	if list.others > maxOtherRefs {
		c.remember(func(m *memo) { m.manyOtherRefs = true })
	}
	c.serverRefs = sortRefs(list.refs)
	c.head = list.head
	return err
}

// tracedHead matches the server's answer for HEAD in git's packet trace, unless git has escaped a
// character of the name.
var tracedHead = lazyregexp.New(`< [0-9a-f]+ HEAD symref-target:(refs/heads/[^\s\\]+)\n`)

// traceDefaultBranch returns the server's default branch, or "" if all refs are to be listed instead.
//
// git fetch asks the server only for the refs that begin like its refspec. This refspec matches no
// ref, so git changes nothing and the clone need not be locked.
func (c *clone) traceDefaultBranch(ctx context.Context) (string, error) {
	if m := c.recall(); !m.manyOtherRefs || m.headUntraced {
		return "", nil
	}
	trace, err := c.newTraceFile()
	if err != nil {
		return "", err
	}
	defer closeTraceFile(trace)
	_, ok, err := c.contactServer(ctx, command{
		dir:   c.dir,
		trace: trace,
		env:   []string{"GIT_DIR=" + c.bare},
		args: []string{"fetch", "--quiet", "--dry-run", "--no-tags", "--no-write-fetch-head", "--no-recurse-submodules",
			"--refmap=", "--end-of-options", c.url, "HEAD*/none:refs/none/*"},
	})
	if err != nil || !ok {
		return "", err
	}
	for lines := bufio.NewReader(io.NewSectionReader(trace, 0, math.MaxInt64)); err == nil; {
		var line string
		line, err = lines.ReadString('\n')
		if match := tracedHead.FindStringSubmatch(line); match != nil {
			return match[1], nil
		}
	}
	c.remember(func(m *memo) { m.headUntraced = true })
	return "", nil
}
