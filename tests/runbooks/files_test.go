// Tests of the verbs for files, and of the verdict on their sequences.

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"oxetcd/tests/launcher/step"
)

// wanting returns a result in which the keys 1 and 2 are intended, and all of oxetcd's hosts refuse alike.
func wanting(ours, theirs string, i intent, r refusal) result {
	i.keys = each("12")
	found := resultOf(ours, theirs)
	found.ours.intent, found.theirs.intent = &i, &i
	found.ours.refusals = map[string]refusal{"a": r, "b": r, "c": r}
	return found
}

func TestOtherDataAndImproperRefusalsFail(t *testing.T) {
	proper := refusal{cause: "the WAL is missing"}
	for _, c := range []struct {
		ours, theirs string
		intent       intent
		refusal      refusal
		expected     verdict
	}{
		{ours: "abc:12", theirs: "abc:12", expected: equal},
		{ours: "abc:12", theirs: "", expected: better},
		{ours: "abc:12", theirs: "abc:123", expected: better},
		{ours: "abc:123", theirs: "abc:12", expected: worse},
		{ours: "abc:123", theirs: "", expected: worse},
		{ours: "abc:123", theirs: "abc:1", expected: worse},
		{ours: "abc:123", theirs: "abc:123", expected: sameOther},
		{ours: "a:1 bc:12", theirs: "a:1 bc:12", expected: worse},

		{ours: "", theirs: "", expected: bothRefuse},
		{ours: "", theirs: "abc:12", refusal: proper, expected: refuses},
		{ours: "bc:12", theirs: "abc:12", refusal: proper, expected: refuses},
		{ours: "bc:12", theirs: "abc:12", expected: worse},
		{ours: "", theirs: "abc:12", refusal: refusal{proper.cause, []string{"db"}}, expected: worse},
		{ours: "", theirs: "abc:12", refusal: proper, intent: intent{mustServe: true}, expected: worse},

		{ours: "abc:1", theirs: "abc:12", expected: worse},
		{ours: "abc:1", theirs: "abc:12", intent: intent{mayLag: true}, expected: lags},
		{ours: "abc:3", theirs: "abc:12", intent: intent{mayLag: true}, expected: worse},
	} {
		if found := wanting(c.ours, c.theirs, c.intent, c.refusal).verdict(); found != c.expected {
			t.Errorf("%+v: got %q", c, found)
		}
	}
}

func TestTheSummaryListsOnlySequencesThatDiffer(t *testing.T) {
	var out strings.Builder
	printDiffering(&out, []result{resultOf("abc:1", "abc:1"), resultOf("ab:1", "abc:1"), resultOf("abc:2", "abc:1")})
	if found := out.String(); strings.Count(found, "served by") != 4 {
		t.Error(found)
	}
}

func TestARefusalMustKeepThePlacedFiles(t *testing.T) {
	s := newSite(product{}, nil, t.TempDir(), t.TempDir())
	h := s.host("a")
	write := func(path, content string) {
		step.Check(os.MkdirAll(filepath.Dir(path), 0o700))
		step.Check(os.WriteFile(path, []byte(content), 0o600))
	}
	do := func(text string) {
		a := step.Must(parseAction(text))
		verbs[a.verb].do(s, a)
	}

	do("clear a parts=snap by=rm")
	expectProof(t, s, "no data to clear")
	step.Check(os.MkdirAll(s.pathOf("snap", h.besides("kept")), 0o700))
	do("place a parts=snap from=kept by=cp")
	expectProof(t, s, "no data to place")

	write(h.member.Log, `{"level":"error","msg":"an earlier error of the backend"}`+"\n")
	write(h.file("wal/0.wal"), "entries")
	write(s.pathOf("db", h.besides("restored")), "restored")
	do("place a parts=db from=restored by=mv")
	write(h.file("snap/db"), "overwritten before the stop")
	do("expect a state=saved")
	expectProof(t, s, "is also the latest")

	step.Check(os.Rename(h.file("wal/0.wal"), h.file("wal/0.wal.broken")))
	if r := h.refusal(); r.cause != "" || !slices.Equal(r.lost, []string{"db"}) {
		t.Errorf("got %s", r)
	}

	write(h.file("wal/0.wal.broken"), "other entries")
	if r := h.refusal(); !slices.Equal(r.lost, []string{"db", "0.wal"}) {
		t.Errorf("got %s after a failed start", r)
	}
	write(h.member.Log, h.log()+"now serving peer/client/metrics\n")
	if r := h.refusal(); !slices.Equal(r.lost, []string{"db"}) {
		t.Errorf("got %s after the start of Raft", r)
	}
}

func TestFilesAreHandledInEveryWay(t *testing.T) {
	drawn := fmt.Sprint(drawMany(drawFiles, 0, 1000))
	for part := range partPaths {
		for _, how := range []string{"by=mv", "by=rm", "by=emptying", "from=restored by=mv", "from=kept by=cp", "from=moved"} {
			// The member is stopped before or after the step.
			for _, format := range []string{`(stop|kill) \w+; (clear [^;]*; )?\w+ \w+ parts=%s(,wal)? %s`, `parts=%s(,wal)? %s[^;]*; (idle|stop|kill)`} {
				if pattern := fmt.Sprintf(format, part, how); !regexp.MustCompile(pattern).MatchString(drawn) {
					t.Errorf("no sequence matches %q", pattern)
				}
			}
		}
	}
}
