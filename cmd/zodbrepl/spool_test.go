package main

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/cmd/zodbrepl/internal/verification"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/incremental/verify"
)

func TestASpooledDocumentHasTheBytesOfTheWholeOne(t *testing.T) {
	const odd = "<\xff\n      ]\n      \"increments\": []"
	for _, lengths := range [][]int{{}, {1}, {257, 0, 2}} {
		var listed ui.Spool
		checks := incrementChecks{json: true}
		listing := repository.Listing{Lineage: "one", Problems: []string{odd}}
		doc := verification.Result{Data: &scrub.Report{}}
		for n, length := range lengths {
			var l repository.ListedChain
			var c verify.ChainResult
			for i := range length {
				l.Increments = append(l.Increments, repository.ListedIncrement{File: fmt.Sprint(n, i), Reason: odd})
				c.Increments = append(c.Increments, verify.IncrementResult{File: fmt.Sprint(n, i), Problem: odd})
			}
			listing.Chains, doc.Chains = append(listing.Chains, l), append(doc.Chains, c)
			ui.SpoolList(&listed, ui.Piece{Chain: n, Key: "increments"}, l.Increments, listingOf)
			checks.take(n, c.Increments)
		}
		var want, got bytes.Buffer
		require.NoError(t, ui.PrintDocument(&want, listing))
		require.NoError(t, ui.PrintDocument(&want, doc))
		for n := range lengths {
			listing.Chains[n].Increments, doc.Chains[n].Increments = nil, nil
		}
		require.NoError(t, ui.PrintSpooled(&got, listing, &listed))
		require.NoError(t, ui.PrintSpooled(&got, doc, &checks.Spool))
		require.Equal(t, want.String(), got.String())
	}
}
