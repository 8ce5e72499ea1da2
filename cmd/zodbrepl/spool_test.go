package main

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/incremental/verify"
)

func TestASpooledDocumentHasTheBytesOfTheWholeOne(t *testing.T) {
	const odd = "<\xff\n      ]\n      \"increments\": []"
	for _, lengths := range [][]int{{}, {1}, {257, 0, 2}} {
		var listed spool
		checks := incrementChecks{json: true}
		listing := repository.Listing{Lineage: "one", Problems: []string{odd}}
		doc := verifyDocument{Data: &scrub.Report{}}
		for n, length := range lengths {
			var l repository.ListedChain
			var c verify.ChainResult
			for i := range length {
				l.Increments = append(l.Increments, repository.ListedIncrement{File: fmt.Sprint(n, i), Reason: odd})
				c.Increments = append(c.Increments, verify.IncrementResult{File: fmt.Sprint(n, i), Problem: odd})
			}
			listing.Chains, doc.Chains = append(listing.Chains, l), append(doc.Chains, c)
			spoolList(&listed, piece{n, "increments"}, l.Increments, listingOf)
			checks.take(n, c.Increments)
		}
		var want, got bytes.Buffer
		require.NoError(t, printDocument(&want, listing))
		require.NoError(t, printDocument(&want, doc))
		for n := range lengths {
			listing.Chains[n].Increments, doc.Chains[n].Increments = nil, nil
		}
		require.NoError(t, printSpooled(&got, listing, &listed))
		require.NoError(t, printSpooled(&got, doc, &checks.spool))
		require.Equal(t, want.String(), got.String())
	}
}

func TestALargeSpoolUsesAFileIfItCan(t *testing.T) {
	text, dir := make([]byte, 3*spoolMemory/2), t.TempDir()
	_, _ = rand.NewChaCha8([32]byte{}).Read(text)
	for temp, inMemory := range map[string]int{dir: 1, filepath.Join(dir, "missing"): 3} {
		t.Setenv("TMPDIR", temp)
		var s spool
		defer s.close()
		for n := range 3 {
			s.put(piece{chain: n}, func(w io.Writer) error {
				_, err := w.Write(text[n*len(text)/3:][:len(text)/3])
				return err
			})
		}
		var got bytes.Buffer
		for n := range 3 {
			require.NoError(t, s.writeTo(&got, piece{chain: n}))
			if from, _, _ := s.pieces[piece{chain: n}].Outer(); from != s.file {
				inMemory--
			}
		}
		require.Zero(t, inMemory)
		require.True(t, bytes.Equal(text, got.Bytes()))
	}
}
