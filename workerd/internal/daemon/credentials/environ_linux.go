package credentials

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// scrubEnvVar overwrites a variable's value in the memory that /proc/PID/environ shows.
// os.Unsetenv leaves that memory as it is.
func scrubEnvVar(name string) error {
	if _, ok := os.LookupEnv(name); !ok {
		return nil
	}
	from, to, err := environBounds()
	if err != nil {
		return err
	}
	mem, err := os.OpenFile("/proc/self/mem", os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer mem.Close() // writes to /proc/self/mem take effect at once, so an error here does not matter
	block := make([]byte, to-from)
	if _, err := mem.ReadAt(block, from); err != nil {
		return fmt.Errorf("read own environment: %w", err)
	}
	for at := 0; at < len(block); {
		size := bytes.IndexByte(block[at:], 0)
		if size < 0 {
			size = len(block) - at
		}
		if value, ok := bytes.CutPrefix(block[at:at+size], []byte(name+"=")); ok {
			if _, err := mem.WriteAt(make([]byte, len(value)), from+int64(at+size-len(value))); err != nil {
				return fmt.Errorf("overwrite own environment: %w", err)
			}
		}
		at += size + 1
	}
	return nil
}

// environBounds returns the address range that /proc/PID/environ shows: fields 50 and 51 of /proc/self/stat.
func environBounds() (from, to int64, err error) {
	b, err := os.ReadFile("/proc/self/stat")
	if err != nil {
		return 0, 0, err
	}
	// The second field is a name in brackets that may contain anything, so start after
	// the last bracket.
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	const third, envStart, envEnd = 3, 50, 51
	if len(fields) <= envEnd-third {
		return 0, 0, errors.New("read /proc/self/stat: too few fields")
	}
	from, err1 := strconv.ParseInt(fields[envStart-third], 10, 64)
	to, err2 := strconv.ParseInt(fields[envEnd-third], 10, 64)
	if err := errors.Join(err1, err2); err != nil || to < from {
		return 0, 0, fmt.Errorf("read /proc/self/stat: no environment: %w", err)
	}
	return from, to, nil
}
