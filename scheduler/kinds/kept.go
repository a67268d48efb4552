package kinds

import "time"

// MaxKeepFailed is the longest time for which a worker keeps a failed job's directory. The cluster
// keeps the job's upload equally long, because opening a shell in that directory also needs the
// upload.
const MaxKeepFailed = 24 * time.Hour
