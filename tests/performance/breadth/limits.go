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

var excuses = map[string]excuse{
	"password/add a user":  {1, "bcrypt is meant to be slow"},
	"password/first login": {1, "bcrypt is meant to be slow"},
	"v2/recursive delete":  {3, "oxetcd removes a row for each key, and etcd stores none"},
}
