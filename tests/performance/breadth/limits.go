// The limits of oxetcd's CPU time, and the rows that are excused from them.

package main

const (
	// rowLimit is the share of etcd's CPU time that a row may need at each size.
	rowLimit = 0.5
	// medianLimit is that of the median row at the larger size.
	medianLimit = 0.3
	// multipleLimit is for a command without a counterpart, as a multiple of its yardsticks.
	multipleLimit = 3

	// A run fails only if a limit is exceeded by these shares, which allow for noise.
	rowNoise    = 0.4
	medianNoise = 0.15
)

// An excuse replaces the limit of a row, or of a case with yardsticks.
type excuse struct {
	limit  float64
	reason string
}

const (
	bcrypt     = "bcrypt is meant to be slow"
	converts   = "oxetcd converts and compresses every value, and etcd opens the file"
	splices    = "both splice, so the time is the kernel's"
	generates  = "oxetcd decompresses the values and generates the file, and etcd copies its own"
	lists      = "oxetcd verifies, copies and decompresses each value"
	largePut   = "copies, fresh memory and compression"
	kernel     = "system calls and wake-ups, with a flat profile"
	smallStore = "it varies widely at the smaller size"
	restores   = "it replays the backup and writes every key"
)

var excuses = map[string]excuse{
	"password/add a user":  {1, bcrypt},
	"password/first login": {1, bcrypt},
	"v2/recursive delete":  {3, "oxetcd removes a row for each key, and etcd stores none"},

	"utl/first start after the restore [command]": {1.4, converts},
	"utl/start on etcd's directory [command]":     {1, converts},
	"utl/snapshot status [command]":               {1.4, "oxetcd verifies the SHA-256, and etcd does not"},
	"utl/snapshot restore [command]":              {0.6, "both verify the SHA-256 and write the file"},
	"range/hashkv":                                {1.1, "oxetcd verifies and decompresses each row"},

	"range/snapshot":             {0.6, generates},
	"cold/snapshot":              {0.6, generates},
	"ctl/snapshot save [server]": {0.6, generates},

	"range/whole prefix":                {0.6, lists},
	"range/watch catches up":            {0.6, lists},
	"ctl/get prefix --hex [server]":     {0.6, lists},
	"ctl/get prefix -w fields [server]": {0.6, lists},
	"ctl/get prefix -w json [server]":   {0.6, lists},
	"range/sorted by value":             {0.6, "oxetcd reads each value twice, so as not to hold them all"},

	"value/put text":         {0.6, largePut},
	"value/put random bytes": {0.6, largePut},
	"three/put of 25N bytes": {0.6, largePut},

	"gateway/list of 10N":              {1.2, splices},
	"gateway/serializable list of 10N": {1.2, splices},

	"v2/set":                       {0.8, kernel},
	"v2/quorum get":                {0.7, kernel},
	"watch/one key, N connections": {0.6, kernel},

	"range/keys sorted by revision": {0.6, smallStore},
	"lease/revoke with N keys":      {0.6, smallStore},

	"extras/diff of N keys":               {6, "it parses both values, and compares and prints their lines"},
	"extras/restore-keys, N changed keys": {11, restores},
	"extras/restore-keys, N deleted keys": {11, restores},
}
