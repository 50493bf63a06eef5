// What clients see of a site.

package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

const (
	writePrefix = "write/"
	// settling is the time after which a member that does not serve is no longer expected to.
	settling = 20 * time.Second
)

// A history is a group of serving hosts that have the same data, and see each other's new writes.
type history struct {
	hosts string
	// The keys of the sequence's writes.
	keys []string
}

type outcome struct {
	// The number of completed actions, and the failure of the next one, if there is one.
	done  int
	stuck string
	// For each completed `check`, the originals that had exited or did not serve.
	harmed []string
	// What production serves in the end.
	histories []history
	// The hosts of production that were left running.
	running string
	// Those of them that are a restored or old cluster of one, beside others with its cluster ID.
	sole string
	// The writes that a restore of several members was meant to undo. If the members are restored in
	// turn, etcd's old log can bring them back, whereas oxetcd's restored members have new IDs.
	undone []string
	// intent is nil unless the sequence has reached `expect`. It is then known why oxetcd's hosts do not serve.
	intent   *intent
	refusals map[string]refusal

	// The faults that have not struck, and the allowances that have excused others.
	missed  []string
	allowed []allowance

	restoration restoration
}

// service describes who serves.
func (o outcome) service() string {
	var groups []string
	for _, h := range o.histories {
		groups = append(groups, fmt.Sprintf("%s with %d keys", h.hosts, len(h.keys)))
	}
	text := "served by " + strings.Join(groups, " and by ")
	if groups == nil {
		text = "not served"
	}

	if harmed := strings.Join(o.harmed, ""); harmed != "" {
		text += ", after a copy stopped " + harmed
	}
	if o.stuck != "" {
		text += ", stuck at " + o.stuck
	}
	return strings.Join(strings.Fields(text), " ")
}

func (o outcome) String() string {
	text := o.service()
	if o.intent != nil {
		text += fmt.Sprintf(", where %d keys are intended", len(o.intent.keys))
	}
	for _, host := range slices.Sorted(maps.Keys(o.refusals)) {
		text += fmt.Sprintf("\n    %s: %s", host, o.refusals[host])
	}
	return text
}

// guard begins the period in which originals must not exit.
func (s *site) guard(a action) {
	s.guarded = map[string]int64{}
	for _, name := range each(a.hosts) {
		s.guarded[name] = s.host(name).exits.Load()
	}
}

// check records the originals that accept no write, or have exited since `guard`.
func (s *site) check(a action) {
	hosts := s.all(a.hosts)
	harmed := make([]string, len(hosts))
	step.Parallel(len(hosts), len(hosts), func(n int) {
		h := hosts[n]
		if h.repeat(settling, put("check")) != nil || h.exits.Load() > s.guarded[h.member.Name] {
			harmed[n] = h.member.Name
		}
	})
	s.harmed = append(s.harmed, strings.Join(harmed, ""))
}

// recordEnding looks at production until it has stopped changing. It waits longer unless all is well,
// or every member that does not serve has given up.
func (s *site) recordEnding() {
	for _, name := range each(production) {
		if h := s.hosts[name]; h != nil && h.isSupervised() {
			s.running += name
		}
	}
	hosts := s.all(s.running)
	for _, h := range hosts {
		if h.isSole && slices.ContainsFunc(hosts, func(other *host) bool { return other != h && other.origin == h.origin }) {
			s.sole += h.member.Name
		}
	}

	began, changed := time.Now(), time.Now()
	for round := 0; time.Since(began) < patience; round++ {
		before := s.String()
		s.histories = look(hosts, round)
		if s.String() != before {
			s.journal.Print(s.outcome)
			changed = time.Now()
		}

		isFinal := len(s.histories) == 1 && s.histories[0].hosts == s.running
		if s.intent != nil {
			isFinal = !slices.ContainsFunc(s.all(s.idleHosts()), func(h *host) bool {
				return !h.keepsExiting() && (time.Since(began) < pause || h.cause() == "")
			})
		}
		if steady := time.Since(changed); steady > settling || isFinal && steady > pause/2 {
			break
		}
	}

	if s.intent != nil && s.product.isOxetcd {
		s.refusals = map[string]refusal{}
		for _, h := range s.all(s.idleHosts()) {
			h.halt((*launcher.Process).Kill)
			s.refusals[h.member.Name] = h.refusal()
		}
	}
}

// look writes a probe through every host, and groups the hosts by what they read afterwards.
// A member that exits in between does not count as serving.
func look(hosts []*host, round int) (histories []history) {
	probes := make([]string, len(hosts))
	exits := make([]int64, len(hosts))
	step.Parallel(len(hosts), len(hosts), func(n int) {
		exits[n] = hosts[n].exits.Load()
		if key := fmt.Sprint("probe/", round, "/", n); hosts[n].repeat(requestTimeout, put(key)) == nil {
			probes[n] = key
		}
	})
	time.Sleep(restartInterval)

	var contents []string
	for n, h := range hosts {
		if probes[n] == "" {
			continue
		}
		keys, content, err := h.read(probes)
		if err != nil || h.exits.Load() > exits[n] {
			continue
		}

		if index := slices.Index(contents, content); index >= 0 {
			histories[index].hosts += h.member.Name
		} else {
			contents = append(contents, content)
			histories = append(histories, history{h.member.Name, keys})
		}
	}
	return histories
}

// read returns the keys of the sequence's writes, and a text with their revisions and those of the probes.
// It omits other probes, which may have timed out and still be under way.
func (h *host) read(probes []string) (keys []string, content string, err error) {
	err = h.call(func(ctx context.Context, c *clientv3.Client) error {
		response, err := c.Get(ctx, "", clientv3.WithPrefix())
		if err != nil {
			return err
		}
		for _, kv := range response.Kvs {
			key := string(kv.Key)
			if strings.HasPrefix(key, writePrefix) {
				keys = append(keys, key)
			} else if !slices.Contains(probes, key) {
				continue
			}
			content += fmt.Sprintln(key, kv.CreateRevision)
		}
		return nil
	})
	return keys, content, err
}
