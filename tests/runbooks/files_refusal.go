// Whether a member that does not serve has named a cause and kept its files.

package main

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"oxetcd/tests/launcher/step"
)

// An inventory has the checksums of files by their paths.
type inventory map[string]uint32

// inventoryOf omits empty and temporary files and locks, and those that vanish meanwhile.
func inventoryOf(roots ...string) inventory {
	files := inventory{}
	for _, root := range roots {
		step.Check(filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() && !scratchName.MatchString(entry.Name()) {
				err = step.Try(func() {
					if step.Must(entry.Info()).Size() > 0 {
						files[path] = fileChecksum(path)
					}
				})
			}
			return unless(err, fs.ErrNotExist)
		}))
	}
	return files
}

var scratchName = regexp.MustCompile(`^LOCK$|^lock\.mdb$|\btmp\b`)

func (h *host) inventory() inventory { return inventoryOf(h.member.Data, h.member.Data+walSuffix) }

func (i inventory) with(newer inventory) inventory {
	all := inventory{}
	maps.Copy(all, i)
	maps.Copy(all, newer)
	return all
}

// under returns the inventory after a move.
func (i inventory) under(source, target string) inventory {
	moved := inventory{}
	for path, sum := range i {
		moved[target+strings.TrimPrefix(path, source)] = sum
	}
	return moved
}

// lostIn returns the names of the files whose content the later inventory does not have under any name.
func (i inventory) lostIn(later inventory) (names []string) {
	sums := slices.Collect(maps.Values(later))
	for _, path := range slices.Sorted(maps.Keys(i)) {
		if !slices.Contains(sums, i[path]) {
			names = append(names, filepath.Base(path))
		}
	}
	return names
}

func (h *host) log() string { return string(step.Must(os.ReadFile(h.member.Log))) }

var aboutData = regexp.MustCompile(`(?i)\bwal\b|backend|database|snap|data directory|cluster ID|restored`)

// cause returns the last error since `expect` that is about the member's data, or nothing.
func (h *host) cause() string {
	for _, text := range slices.Backward(loggedErrors(h.log()[h.logBefore:])) {
		if aboutData.MatchString(text) {
			return text
		}
	}
	return ""
}

// keepsExiting is false after a single exit, because the next start may succeed.
func (h *host) keepsExiting() bool { return h.exits.Load() > h.exitsBefore+1 }

// A refusal describes a member of oxetcd that does not serve.
type refusal struct {
	cause string
	lost  []string
}

// refusal disregards what a member writes once it has started Raft, as one does that waits for its peers.
func (h *host) refusal() refusal {
	later := h.atStart
	if !strings.Contains(h.log()[h.logBefore:], "now serving peer/client/metrics") {
		later = h.inventory()
	}
	return refusal{cause: h.cause(), lost: h.given.lostIn(later)}
}

func (r refusal) isProper() bool { return r.cause != "" && r.lost == nil }

func (r refusal) String() string {
	text := cmp.Or(r.cause, "no cause")
	if r.lost != nil {
		text += fmt.Sprint(", and has changed or deleted ", r.lost)
	}
	return text
}
