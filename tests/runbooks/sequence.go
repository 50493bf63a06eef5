// The printed form of a sequence, such as "found abc; save a; stop abc; restore a bump; start a".

package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A letter names a host, which has its own addresses and data directory. A string is a list of hosts.
// Only production counts in the ending of a sequence.
const (
	production = "abcdefghijklmnop"
	staging    = "stuvwxyz"
)

func each(hosts string) []string { return strings.Split(hosts, "") }

func sorted(hosts string) string { return strings.Join(slices.Sorted(slices.Values(each(hosts))), "") }

func without(hosts, others string) string {
	return strings.Join(slices.DeleteFunc(each(hosts), func(h string) bool { return strings.Contains(others, h) }), "")
}

// An action is one thing that the operator does: a verb, its hosts and its options.
type action struct {
	text, verb, hosts string
	options           map[string]string
}

func (a action) has(option string) bool {
	_, found := a.options[option]
	return found
}

type sequence struct {
	name    string
	actions []action
}

func (s sequence) String() string {
	var texts []string
	for _, a := range s.actions {
		texts = append(texts, a.text)
	}
	return strings.Join(texts, "; ")
}

func parse(name, text string) (sequence, error) {
	s := sequence{name: name}
	for part := range strings.SplitSeq(text, ";") {
		a, err := parseAction(strings.Join(strings.Fields(part), " "))
		if err != nil {
			return s, fmt.Errorf("invalid action %q: %w", a.text, err)
		}
		s.actions = append(s.actions, a)
	}
	return s, nil
}

var placeholders = strings.NewReplacer("HOSTS", "[a-z]+", "HOST", "[a-z]", "WORD", `\w+`, "COUNT", `[1-9]\d{0,4}`,
	"PARTS", `(db|snap|wal|member|all)(,wal)?`, " [", "( ", "]", ")?")

func parseAction(text string) (action, error) {
	name, rest, _ := strings.Cut(text, " ")
	a := action{text: text, verb: name, options: map[string]string{}}
	v, known := verbs[name]
	if !known {
		return a, fmt.Errorf("expected one of %s", strings.Join(slices.Sorted(maps.Keys(verbs)), ", "))
	}
	if !regexp.MustCompile("^" + placeholders.Replace(v.usage) + "$").MatchString(rest) {
		return a, fmt.Errorf("expected %s %s", name, v.usage)
	}

	a.hosts, rest, _ = strings.Cut(rest, " ")
	for option := range strings.FieldsSeq(rest) {
		key, value, _ := strings.Cut(option, "=")
		a.options[key] = value
	}
	return a, nil
}
