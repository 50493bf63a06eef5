// The restore of oxetcd's continuous backup at the end of a sequence. etcd has no such backup, so
// the reference is what production served last.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// lastKey is written after the sequence, so no other history has it.
const lastKey = "last"

// An ambiguity is an event that allows a restore to ask for a timeline.
type ambiguity string

const (
	unambiguous ambiguity = ""
	restored    ambiguity = "a snapshot was restored"
	forced      ambiguity = "a new cluster was forced"
	cloned      ambiguity = "a volume was cloned"
	rolledBack  ambiguity = "a quorum was rolled back"
	movedAlone  ambiguity = "a single member moved"
)

var ambiguities = []ambiguity{restored, forced, cloned, rolledBack, movedAlone}

// ambiguity returns the first such event. A restart is a move only if a flag has the new address.
func (s sequence) ambiguity() ambiguity {
	var size, keptSize int
	advertisesIP := false
	for _, a := range s.actions {
		switch {
		case a.verb == "deploy":
			advertisesIP = a.hosts == "pods" && a.options["initial"] == initialIP
		case a.verb == "found" || a.verb == "join":
			size += len(a.hosts)
		case a.verb == "remove":
			size--
		case a.verb == "keep":
			keptSize = size

		case a.verb == "restore":
			return restored
		case a.verb == "force":
			return forced
		case a.verb == "copy" && strings.ContainsAny(a.options["to"], staging):
			return cloned
		case a.verb == "rollback" && 2*len(a.hosts) > keptSize:
			return rolledBack
		case size == 1 && (a.verb == "copy" || a.verb == "start" && advertisesIP):
			return movedAlone
		}
	}
	return unambiguous
}

// A restoration is the result of restoring the latest state.
type restoration struct {
	wasTried, hasAsked bool
	fault              error
}

// restoreBackup destroys production, which must serve one history, and restores one of its hosts.
func (s *site) restoreBackup(allowed ambiguity) restoration {
	h := s.host(s.histories[0].hosts[:1])
	var latest string
	if err := step.Try(func() { latest = s.awaitUpload(h) }); err != nil {
		return restoration{wasTried: true, fault: err}
	}
	s.killAll()

	// A restored candidate must not add a timeline.
	from := "--from=" + s.backupURL
	s.backupURL = ""
	return judgeRestore(latest, allowed, func(flags ...string) (state string, err error) {
		err = step.Try(func() {
			h.erase()
			s.journal.Print(s.tool("etcdutl", slices.Concat([]string{"restore", from}, h.member.Identity(), flags)...))
			s.launch(h, manifest{listed: h.member.Name}, "")
			defer h.halt((*launcher.Process).Kill)
			state = h.state()
		})
		return state, err
	})
}

var candidatePattern = regexp.MustCompile(`(?m)^\s+--timeline (\S+)`)

// judgeRestore calls `restore` without flags, and then for the timelines that its error lists.
func judgeRestore(latest string, allowed ambiguity, restore func(flags ...string) (string, error)) restoration {
	r := restoration{wasTried: true}
	state, err := restore()
	if err == nil {
		if state != latest {
			r.fault = fmt.Errorf("the restore succeeded with another state, of %d keys instead of %d",
				strings.Count(state, "\n"), strings.Count(latest, "\n"))
		}
		return r
	}

	candidates := candidatePattern.FindAllStringSubmatch(err.Error(), -1)
	r.hasAsked = candidates != nil && strings.Contains(err.Error(), "it is ambiguous")
	if !r.hasAsked || allowed == unambiguous {
		r.fault = fmt.Errorf("the restore failed, and the sequence gives no reason: %w", err)
		return r
	}

	for _, candidate := range slices.Backward(candidates) {
		state, failure := restore("--timeline=" + candidate[1])
		if failure == nil && state == latest {
			return r
		}
		err = errors.Join(err, failure)
	}
	r.fault = fmt.Errorf("no listed timeline has the latest state: %w", err)
	return r
}

// awaitUpload makes the last write, and returns the state once the backup lists it.
func (s *site) awaitUpload(h *host) string {
	began := time.Now().Add(-time.Second)
	h.insist(put(lastKey))
	var status *clientv3.StatusResponse
	h.insist(func(ctx context.Context, c *clientv3.Client) (err error) {
		status, err = c.Status(ctx, h.member.ClientURL())
		return err
	})

	// An abandoned timeline can have a higher index, but it has ended earlier.
	hasWrite := func(p span) bool { return p.LastIndex >= status.RaftIndex && p.To.After(began) }
	h.insist(func(context.Context, *clientv3.Client) error {
		return step.Try(func() {
			listing := s.tool("etcdctl", "backup", "ls", "--from="+s.backupURL, "--write-out=json")
			var spans []span
			step.Check(json.Unmarshal([]byte(listing), &spans))
			step.Require(slices.ContainsFunc(spans, hasWrite), "entry %d was not uploaded: %s", status.RaftIndex, listing)
		})
	})
	return h.state()
}

// A span is a row of `etcdctl backup ls`.
type span struct {
	To        time.Time `json:"to"`
	LastIndex uint64    `json:"last_index"`
}

// state returns a line for each of the sequence's keys and for the last key.
func (h *host) state() (content string) {
	h.insist(func(context.Context, *clientv3.Client) (err error) {
		_, content, err = h.read([]string{lastKey})
		return err
	})
	return content
}
