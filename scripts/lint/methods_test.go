package lint

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// tooManyMethods is the number of methods that a type must stay under.
const tooManyMethods = 50

// largeTypes has the number of methods of the types that are older than that limit. A number may only fall.
var largeTypes = map[string]int{
	"incremental.run":                   85,
	"incremental/repository.Increment":  52,
	"incremental/repository.Repository": 63,
	"incremental/retention.prune":       78,
	"internal/testing/sitetest.site":    145,
	"restore.recovery":                  78,
	"restore/monitor.Status":            77,
	"restore/restoretest.Pair":          54,
	"transport/encrypted.place":         51,
	"transport/s3.Bucket":               93,
	"transport/sftp.Target":             66,
}

// Short files hide a large type, any of whose methods may touch any field.
func TestTypesHaveFewMethods(t *testing.T) {
	methods := map[string]int{}
	productNodes(t, func(at token.Position, fn *ast.FuncDecl) {
		if fn.Recv == nil {
			return
		}
		receiver := strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*")
		name, _, _ := strings.Cut(receiver, "[") // each method may have other names for the type's parameters
		methods[path.Dir(strings.TrimPrefix(at.Filename, "../../"))+"."+name]++
	})
	for _, problem := range problemsOfMethods(methods, largeTypes) {
		t.Error(problem)
	}
}

// problemsOfMethods compares the number of methods of each type with the limit, or with its ceiling if it has one.
func problemsOfMethods(methods, ceilings map[string]int) (problems []string) {
	for name, count := range methods {
		if most := max(ceilings[name], tooManyMethods-1); count > most {
			problems = append(problems, fmt.Sprintf("%s has %d methods, and may have %d: "+
				"give a job, with its fields, to a type of its own", name, count, most))
		}
	}
	for name, ceiling := range ceilings {
		switch count := methods[name]; {
		case count < tooManyMethods:
			problems = append(problems, fmt.Sprintf("%s has %d methods: remove it from largeTypes", name, count))
		case count < ceiling:
			problems = append(problems, fmt.Sprintf("%s has %d methods: lower its number in largeTypes", name, count))
		}
	}
	slices.Sort(problems)
	return problems
}

func TestTheCeilingOfALargeTypeOnlyFalls(t *testing.T) {
	methods := map[string]int{"small": 49, "new": 50, "same": 60, "grown": 61, "shrunk": 59, "split": 49}
	ceilings := map[string]int{"same": 60, "grown": 60, "shrunk": 60, "split": 60, "gone": 60}
	require.Equal(t, []string{
		"gone has 0 methods: remove it from largeTypes",
		"grown has 61 methods, and may have 60: give a job, with its fields, to a type of its own",
		"new has 50 methods, and may have 49: give a job, with its fields, to a type of its own",
		"shrunk has 59 methods: lower its number in largeTypes",
		"split has 49 methods: remove it from largeTypes",
	}, problemsOfMethods(methods, ceilings))
}
