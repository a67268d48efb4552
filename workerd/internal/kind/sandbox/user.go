//go:build linux

package sandbox

import (
	"cmp"
	"iter"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/caches"
)

// account is a user of an image.
type account struct {
	spec.User
	groups []uint32 // supplementary
	home   string   // "": the image names none
}

// prepareUser returns the account that a job's --user names, and makes its home if the image lacks it. tree is the
// container's root directory.
func prepareUser(tree, text string) (account, error) {
	if text == "" {
		return account{home: "/root"}, nil
	}
	root, err := inroot.Open(tree)
	if err != nil {
		return account{}, err
	}
	defer root.Close()
	user, ok := findUser(root, text)
	if !ok {
		return user, jobfault.Failed("--user %s: the image's /etc/passwd or /etc/group has no such name: give numbers, such as 1000:1000", text)
	}
	user.home = path.Join("/", user.home)
	if user.home == "/" && user.UID == 0 {
		user.home = "/root"
	} else if user.home == "/" {
		user.home = "/home/" + strconv.Itoa(int(user.UID))
	}
	// Ignore errors. As in Docker, the command also runs if its home cannot be created, such as
	// /dev/null.
	if root.MkdirAll(path.Dir(user.home), inroot.Attributes{Mode: 0o755}) == nil {
		_ = root.MkdirAll(user.home, user.dirAttributes())
	}
	return user, nil
}

func (a account) dirAttributes() inroot.Attributes {
	return inroot.Attributes{Mode: 0o755, UID: int(a.UID), GID: int(a.GID)}
}

// fileOwner returns the owner of the job's files; nil: root.
func (a account) fileOwner() *bundle.Owner {
	if a.UID == 0 {
		return nil
	}
	return &bundle.Owner{UID: int(a.UID), GID: int(a.GID)}
}

// makeMountParents makes the missing directories above caches, such as ~/.cache. The runtime would give them to root.
func (a account) makeMountParents(tree string, mounts []caches.Mount) error {
	if a.UID == 0 {
		return nil
	}
	root, err := inroot.Open(tree)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, m := range mounts {
		_ = root.MkdirAll(path.Dir(m.Target), a.dirAttributes()) // the runtime reports a path that cannot be mounted
	}
	return nil
}

// findUser looks USER[:GROUP] up in an image's own files. Numbers need no entry there. As in Docker, a user
// has supplementary groups only if no group is named.
func findUser(root *inroot.Root, text string) (found account, ok bool) {
	user, group, _ := strings.Cut(text, ":")
	uid, gid := cmp.Or(user, "0"), "0"
	if fields := findAccount(root, "/etc/passwd", uid); len(fields) > 5 {
		uid = fields[2]
		gid = fields[3]
		found.home = fields[5]
		if group == "" {
			found.groups = listGroups(root, fields[0])
		}
	}
	if group != "" {
		gid = group
		if fields := findAccount(root, "/etc/group", group); fields != nil {
			gid = fields[2]
		}
	}
	u, badUser := strconv.ParseUint(uid, 10, 31)
	g, badGroup := strconv.ParseUint(gid, 10, 31)
	found.User = spec.User{UID: uint32(u), GID: uint32(g)}
	return found, badUser == nil && badGroup == nil
}

// maxGroups is the kernel's limit on supplementary groups.
const maxGroups = 65536

// listGroups returns the groups that have a user as a member.
func listGroups(root *inroot.Root, user string) (groups []uint32) {
	for fields := range readAccounts(root, "/etc/group") {
		gid, err := strconv.ParseUint(fields[2], 10, 31)
		isMember := len(fields) > 3 && slices.Contains(strings.Split(fields[3], ","), user)
		if err == nil && isMember && len(groups) < maxGroups {
			groups = append(groups, uint32(gid))
		}
	}
	return groups
}

// findAccount returns the fields of the line with a name or number in /etc/passwd or /etc/group, or nil.
func findAccount(root *inroot.Root, file, key string) []string {
	for fields := range readAccounts(root, file) {
		if fields[0] == key || fields[2] == key {
			return fields
		}
	}
	return nil
}

// readAccounts yields the fields, at least three, of each line of /etc/passwd or /etc/group.
func readAccounts(root *inroot.Root, file string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		text, _ := root.ReadHead(file, 1<<20) // an image need not have the file
		for line := range strings.Lines(string(text)) {
			if fields := strings.Split(strings.TrimSpace(line), ":"); len(fields) > 2 && !yield(fields) {
				return
			}
		}
	}
}
