package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/proto/pb"
)

// Setting describes a setting of a pool. Validation, defaults, flags, `weir pool show`
// and the table of limits all use it.
type Setting struct {
	Field   protoreflect.Name // name in pb.PoolConfig; the flag's name leaves out the suffix _ms or _bytes
	Section string            // section of the help
	Help    string            // help of the flag, with its value's name in backquotes

	// Default applies if the configuration has 0; 0: no limit. It must never change, because
	// old commands are replayed with it.
	Default int64
	// Initial is the value that the API stores when it is given 0; 0: the API stores no value. To
	// change the default for new pools, set Initial.
	Initial int64
	// OldPoolsKeepDefault means that a pool without a value gets Initial only when this setting is reset.
	// Otherwise it gets Initial with the next change of any setting.
	OldPoolsKeepDefault bool
	// DefaultIs describes the default if another setting or the node decides it.
	DefaultIs string

	Min, Max int64 // range of valid values; 0 is always allowed too
}

// Settings lists the settings of a pool in display order. It leaves out the recipient for secrets,
// which is the public half of the pool's key.
var Settings = []Setting{
	{
		Field: "max_queued", Section: "The queue", Default: 100_000, Max: MaxQueued,
		Help: "most `jobs` that may wait",
	},
	{
		Field: "max_queued_per_client", Section: "The queue", Max: MaxQueued, DefaultIs: "a quarter of --max-queued",
		Help: "most `jobs` of one client that may wait",
	},
	{
		Field: "max_running", Section: "The queue", Max: MaxQueued,
		Help: "most `jobs` that run at a time",
	},
	{
		Field: "max_running_per_client", Section: "The queue", Max: MaxQueued,
		Help: "most `jobs` of one client that run at a time, unless the client has its own limit",
	},
	{
		Field: "max_urgent_per_hour", Section: "The queue", Max: MaxQueued,
		Help: "most urgent `jobs` of one client in an hour",
	},
	{
		Field: "max_urgent_per_hour_total", Section: "The queue", Max: MaxQueued,
		Help: "most urgent `jobs` of all clients in an hour",
	},
	{
		Field: "shares", Section: "The queue", OldPoolsKeepDefault: true, Max: int64(pb.ShareRule_SHARE_RULE_OCLUSTER),
		Default: int64(pb.ShareRule_SHARE_RULE_OCLUSTER), Initial: int64(pb.ShareRule_SHARE_RULE_LOAD),
		Help: "divide slots among clients by their load, or by estimated job times as OCluster does",
	},
	{
		Field: "time_limit_ms", Section: "Limits of a job", Default: 3600 * 1000, Max: MaxDuration,
		Help: "longest `time` an attempt may run; without this setting, jobs may ask for up to 720h",
	},
	{
		Field: "wait_limit_ms", Section: "Limits of a job", Max: MaxDuration,
		Help: "longest `time` a job may wait for a worker",
	},
	{
		Field: "log_limit_bytes", Section: "Limits of a job", Default: 256 << 20, Max: MaxLogBytes,
		Help: "largest log `size` of a job, e.g. 1GiB; without this setting, jobs may ask for up to 16GiB",
	},
	{
		Field: "terminals", Section: "Limits of a job", Default: on, Max: off,
		Help: "let clients have a terminal or a second process in their jobs",
	},
	{
		Field: "lease_ttl_ms", Section: "Lost workers", Min: MinLeaseTTL, Max: MaxDuration, DefaultIs: "4s, 15s or 30s, by the nodes' --profile",
		Help: "`time` without contact after which a worker's jobs go to others",
	},
	{
		Field: "attempts", Section: "Lost workers", Default: 3, Max: MaxAttempts,
		Help: "`number` of times to try a job whose workers are lost",
	},
	{
		Field: "backoff_ms", Section: "Lost workers", Default: 1000, Max: MaxDuration,
		Help: "`time` to wait before the second attempt; doubles for each later one",
	},
	{
		Field: "max_backoff_ms", Section: "Lost workers", Default: 60_000, Max: MaxDuration,
		Help: "longest `time` to wait between attempts",
	},
	{
		Field: "keep_jobs", Section: "Finished jobs", Default: 10_000, Max: MaxKeepJobs,
		Help: "`number` of finished jobs to keep",
	},
	{
		Field: "keep_for_ms", Section: "Finished jobs", Default: 30 * 24 * 3600 * 1000, Max: MaxDuration * 10,
		Help: "`time` to keep finished jobs",
	},
	{
		Field: "max_upload_bytes", Section: "Files", Default: 20 << 30, Max: MaxUploadBytes,
		Help: "largest `size` of a job's artifacts, its uploaded directory, or one saved cache",
	},
	{
		Field: "max_upload_files", Section: "Files", Default: 1_000_000, Max: MaxUploadFiles,
		Help: "most `files` in each of these",
	},
	{
		Field: "max_stored_per_client_bytes", Section: "Files", Default: 200 << 30, Max: 1 << 50,
		Help: "largest `size` of all files that one client stores, compressed",
	},
	{
		Field: "keep_files_for_ms", Section: "Files", Default: 14 * 24 * 3600 * 1000, Max: MaxDuration * 10,
		Help: "`time` to keep artifacts, and saved caches that no job uses",
	},
	{
		Field: "share_caches", Section: "Files", Default: on, Max: int64(pb.CacheSharing_CACHE_SHARING_ALL),
		Help: "save the directories of --cache for the pool's other workers; with all, the caches of OBuilder specs too",
	},
	{
		Field: "cached_cost_ms", Section: "Choosing workers", Default: 10_000, Max: MaxDuration,
		Help: "estimated `time` of a job on a worker with its cache",
	},
	{
		Field: "uncached_cost_ms", Section: "Choosing workers", Default: 600_000, Max: MaxDuration,
		Help: "estimated `time` of a job on any other worker",
	},
	{
		Field: "learn", Section: "Choosing workers", Default: off, Initial: on, Max: off,
		Help: "estimate job times from measured run times instead",
	},
	{
		Field: "steal", Section: "Choosing workers", Default: off, Initial: on, Max: off,
		Help: "let idle workers take jobs that would wait too long for the worker with their cache",
	},
	{
		Field: "hold_back", Section: "Choosing workers", Default: off, Initial: on, Max: off, OldPoolsKeepDefault: true,
		Help: "give a worker no jobs for a while if work keeps failing there that succeeds elsewhere",
	},
	{
		Field: "reserve_memory", Section: "Choosing workers", Default: off, Initial: on, Max: off, OldPoolsKeepDefault: true,
		Help: "let a job's --memory take its part of a worker's slots, and send jobs to workers that allow their limits",
	},
	{
		Field: "wide_after_ms", Section: "Choosing workers", Default: 60_000, Max: MaxDuration,
		Help: "`time` a job that needs several slots waits at the head of the queue before a worker keeps slots free for it",
	},
}

const (
	on  = int64(pb.Switch_SWITCH_ON)
	off = int64(pb.Switch_SWITCH_OFF)
)

var settingFields = new(pb.PoolConfig).ProtoReflect().Descriptor().Fields()

// IsSwitch reports whether the setting has named values, such as on and off, instead of a number.
func (s *Setting) IsSwitch() bool { return settingFields.ByName(s.Field).Enum() != nil }

// Of returns the setting's value in a configuration.
func (s *Setting) Of(c *pb.PoolConfig) int64 {
	f := settingFields.ByName(s.Field)
	switch v := c.ProtoReflect().Get(f); f.Kind() {
	case protoreflect.EnumKind:
		return int64(v.Enum())
	case protoreflect.Uint32Kind:
		return int64(v.Uint())
	default:
		return v.Int()
	}
}

// Set changes the setting's value in a configuration.
func (s *Setting) Set(c *pb.PoolConfig, n int64) {
	f := settingFields.ByName(s.Field)
	v := protoreflect.ValueOfInt64(n)
	switch f.Kind() {
	case protoreflect.EnumKind:
		v = protoreflect.ValueOfEnum(protoreflect.EnumNumber(n))
	case protoreflect.Uint32Kind:
		v = protoreflect.ValueOfUint32(uint32(n))
	}
	c.ProtoReflect().Set(f, v)
}

// withDefaults returns a configuration with all defaults.
func withDefaults(c *pb.PoolConfig) *pb.PoolConfig {
	full := configOf(c)
	for i := range Settings {
		if s := &Settings[i]; s.Of(full) == 0 {
			s.Set(full, s.Default)
		}
	}
	full.MaxQueuedPerClient = orDefault(full.MaxQueuedPerClient, max(full.MaxQueued/4, 1))
	return full
}

// configOf copies the settings that this version knows.
func configOf(c *pb.PoolConfig) *pb.PoolConfig {
	known := &pb.PoolConfig{}
	proto.Merge(known, c)
	known.ProtoReflect().SetUnknown(nil)
	return known
}

// configAtLevel is like configOf, but also drops shares, hold_back and reserve_memory while the cluster's
// feature level is below theirs. A leader of an older release passes on fields that it does not know and ignores
// them, so all other nodes must ignore them too.
func (s *State) configAtLevel(c *pb.PoolConfig) *pb.PoolConfig {
	known := configOf(c)
	if s.level < ShareRuleLevel {
		known.Shares = pb.ShareRule_SHARE_RULE_UNSPECIFIED
	}
	if s.level < HoldBackLevel {
		known.HoldBack = pb.Switch_SWITCH_UNSPECIFIED
	}
	if s.level < MemoryLevel {
		known.ReserveMemory = pb.Switch_SWITCH_UNSPECIFIED
	}
	return known
}

// ValidatePoolConfig checks a pool's configuration.
func ValidatePoolConfig(c *pb.PoolConfig) error {
	for i := range Settings {
		s := &Settings[i]
		n := s.Of(c)
		isInRange := n >= 0 && n >= s.Min && n <= s.Max
		if n != 0 && !isInRange {
			return fmt.Errorf("%s of %d is out of range: %d to %d, or 0 for the default", s.Field, n, max(s.Min, 1), s.Max)
		}
	}
	return validateRecipient(c.GetRecipient())
}
