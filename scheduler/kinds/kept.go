package kinds

import "time"

// MaxKeepFailed is the longest time for which a worker keeps a failed job's directory. The cluster keeps the
// job's upload for as long, which a shell there needs too.
const MaxKeepFailed = 24 * time.Hour
