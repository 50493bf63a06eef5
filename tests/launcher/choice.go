// A flag that selects the cases of a test.

package launcher

import (
	"flag"
	"fmt"
	"slices"
	"strings"
)

// Choice defines a flag that selects items by name. By default, all are selected.
func Choice[T any](flagName string, all []T, nameOf func(T) string) *[]T {
	var names []string
	for _, item := range all {
		names = append(names, nameOf(item))
	}
	chosen := all
	flag.Func(flagName, "a `list` of some of "+strings.Join(names, ","), func(list string) error {
		chosen = nil
		for name := range strings.SplitSeq(list, ",") {
			index := slices.Index(names, name)
			if index < 0 {
				return fmt.Errorf("unknown name %q", name)
			}
			chosen = append(chosen, all[index])
		}
		return nil
	})
	return &chosen
}
