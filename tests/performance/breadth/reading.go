// The readings of a run, and the file in which several runs collect them.

package main

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"oxetcd/tests/launcher/step"
)

// A cost is the mean CPU time of a call, and the peak of the private memory.
type cost struct{ CPUms, PeakMiB float64 }

// A reading is the result of one case on one server at one size.
type reading struct {
	Case, Server string
	Large        bool
	N            int
	// Build identifies the binary, and Setting the inputs.
	Build, Setting string
	// Servers is the sum of the members, or the proxy.
	Servers *cost  `json:",omitempty"`
	Command *cost  `json:",omitempty"`
	Failure string `json:",omitempty"`
}

func (r reading) repeats(other reading) bool {
	return r.Case == other.Case && r.Server == other.Server && r.Large == other.Large
}

// totalCPU adds up the command and the servers.
func (r reading) totalCPU() float64 {
	return cmp.Or(r.Servers, &cost{}).CPUms + cmp.Or(r.Command, &cost{}).CPUms
}

func (r reading) describeFailure() string {
	return fmt.Sprintf("%s failed on %s at %d: %s", r.Case, r.Server, r.N, r.Failure)
}

// medianOf returns the median of the readings that repeat the given one, unless one has failed.
func medianOf(all []reading, one reading) reading {
	same := slices.DeleteFunc(slices.Clone(all), func(r reading) bool { return !r.repeats(one) })
	if at := slices.IndexFunc(same, func(r reading) bool { return r.Failure != "" }); at >= 0 {
		return same[at]
	}
	slices.SortFunc(same, func(a, b reading) int { return cmp.Compare(a.totalCPU(), b.totalCPU()) })
	return same[len(same)/2]
}

var builds sync.Map

// buildOf returns the start of the binary's SHA-256.
func buildOf(binary string) string {
	digest, _ := builds.LoadOrStore(binary, sync.OnceValue(func() string {
		return fmt.Sprintf("%.6x", sha256.Sum256(step.Must(os.ReadFile(binary))))
	}))
	return digest.(func() string)()
}

// A journal has the latest reading of each case, server and size.
type journal struct {
	readings []reading
	setting  string
	file     io.Writer
}

// openJournal reads the file, which has a reading in JSON on each line. The path may be empty.
func openJournal(path, setting string) (*journal, error) {
	j := &journal{setting: setting, file: io.Discard}
	if path == "" {
		return j, nil
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}

	for lines := json.NewDecoder(file); lines.More(); {
		var r reading
		if err := lines.Decode(&r); err != nil {
			return nil, err
		}
		if r.Setting != setting {
			return nil, fmt.Errorf("it has readings with %q, but this run has %q", r.Setting, setting)
		}
		j.add(r)
	}
	j.file = file
	return j, nil
}

func (j *journal) add(r reading) {
	r.Setting = j.setting
	step.Check(json.NewEncoder(j.file).Encode(r))
	if at := slices.IndexFunc(j.readings, r.repeats); at >= 0 {
		j.readings[at] = r
	} else {
		j.readings = append(j.readings, r)
	}
}
