package main

import (
	"context"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/monitor/page"
)

func TestTheCommandOfThePageLeadsToEachItemOfADeletion(t *testing.T) {
	s := newContentSite(t, "directory")
	_, err := s.g.Commit("editor", "/Plone/docs/fc-delete/__call__", graphtest.SmallTree(docsOID))
	require.NoError(t, err)
	s.run(0, "backup")
	board := monitor.Board{Searches: map[string]page.OpenRepository{
		"main": func(context.Context) (backend.Place, []string, error) {
			return backend.Dir("repo"), []string{"-r", "repo"}, nil
		}}}

	found := httptest.NewRecorder()
	board.Handler().ServeHTTP(found, httptest.NewRequest("GET", "/transactions?path=/docs/page", nil))
	command := regexp.MustCompile(`<code>zodbrepl (.*?)</code>`).FindStringSubmatch(found.Body.String())
	require.NotNil(t, command, found.Body.String())

	exports := s.jsonCommands(command[1])
	require.Len(t, exports, 2)
	for _, export := range exports {
		s.run(0, strings.TrimPrefix(export, "zodbrepl "))
	}
}
