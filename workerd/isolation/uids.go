package isolation

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// UIDRange is a range of ids, each for one user and its group. The zero value is empty.
type UIDRange struct{ First, Last uint32 }

// Limits of a range. Many programs take higher ids for negative numbers.
const (
	maxUID  = 1<<31 - 1
	maxUIDs = 1 << 16
)

// DefaultJobUIDs returns the range for a worker that has --teams but no --job-uids. It lies between
// the ids that systemd gives out and those that useradd gives to containers.
func DefaultJobUIDs(slots int) UIDRange {
	const first = 70000
	return UIDRange{first, first + uint32(min(max(slots, 1000), maxUIDs)) - 1}
}

// Len returns the number of ids.
func (r UIDRange) Len() int {
	if r.First == 0 {
		return 0
	}
	return int(r.Last-r.First) + 1
}

// Set implements pflag.Value.
func (r *UIDRange) Set(text string) error {
	if text == "" {
		*r = UIDRange{}
		return nil
	}
	from, to, _ := strings.Cut(text, "-")
	first, err1 := strconv.ParseUint(from, 10, 32)
	last, err2 := strconv.ParseUint(to, 10, 32)
	switch {
	case err1 != nil || err2 != nil || first > last:
		return errors.New("write FIRST-LAST, such as 70000-70999")
	case first == 0 || last > maxUID:
		return fmt.Errorf("use ids from 1 to %d", maxUID)
	case last-first >= maxUIDs:
		return fmt.Errorf("give at most %d ids", maxUIDs)
	case first <= 65535 && last >= 65534:
		return errors.New("the ids 65534 and 65535 stand for nobody: leave them out")
	}
	*r = UIDRange{uint32(first), uint32(last)}
	return nil
}

func (r *UIDRange) String() string {
	if r.Len() == 0 {
		return ""
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

// Type implements pflag.Value.
func (*UIDRange) Type() string { return "range" }

// Check refuses a range that is too small, or has ids that somebody else uses.
func (r UIDRange) Check(slots int) error {
	if r.Len() < slots {
		return fmt.Errorf("--job-uids %s has %d ids for %d slots: give at least one for each slot", &r, r.Len(), slots)
	}
	if os.Geteuid() != 0 {
		return errors.New("--job-uids: only a worker that runs as root may change users")
	}
	if err := r.checkUnused("/etc"); err != nil {
		return fmt.Errorf("--job-uids %s: %w", &r, err)
	}
	return nil
}

// checkUnused looks for the range's ids in the files of accounts, which are in the directory etc.
func (r UIDRange) checkUnused(etc string) error {
	for _, file := range []string{"passwd", "group", "subuid", "subgid"} {
		text, err := os.ReadFile(etc + "/" + file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for line := range strings.Lines(string(text)) {
			fields := strings.Split(strings.TrimSpace(line), ":")
			if len(fields) < 3 {
				continue
			}
			// a field that is not a number gives 0, which is in no range
			first, _ := strconv.ParseInt(fields[2], 10, 64)
			last := first
			if strings.HasPrefix(file, "sub") { // These files have lines of the form NAME:FIRST:COUNT.
				first, _ = strconv.ParseInt(fields[1], 10, 64)
				last += first - 1
			}
			if first <= int64(r.Last) && last >= int64(r.First) {
				return fmt.Errorf("%s/%s gives id %d to %s: choose ids that nobody has", etc, file, max(first, int64(r.First)), fields[0])
			}
		}
	}
	return nil
}
