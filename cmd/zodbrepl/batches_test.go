package main

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

// A command reads the working directory and the environment of its process, and most tests here set both. So they run
// in parallel in several processes, each with a batch of the tests.

// batchesPerProcess evens out the lengths of the batches: a process that is done early starts another batch.
const batchesPerProcess = 4

// batchVariable is set for a batch, so that no process that a test starts can begin batches of its own.
const batchVariable = "TEST_BATCH"

// wantsOneProcess reports whether an option of go test selects tests, or collects something in this process.
func wantsOneProcess() bool {
	options := strings.Fields("run list bench fuzz cpuprofile memprofile coverprofile gocoverdir trace")
	isGiven := func(name string) bool { return flag.Lookup("test."+name).Value.String() != "" }
	return os.Getenv(batchVariable) != "" || flag.NArg() > 0 || slices.ContainsFunc(options, isGiven)
}

// deal distributes the names over at most n batches, and returns a value of -run for each.
func deal(names []string, n int) (patterns []string) {
	batches := make([][]string, min(n, len(names)))
	for i, name := range names {
		batches[i%n] = append(batches[i%n], name)
	}
	for _, batch := range batches {
		patterns = append(patterns, "^("+strings.Join(batch, "|")+")$")
	}
	return patterns
}

// runInBatches runs each test of the package once, and returns the exit code.
func runInBatches() int {
	list, err := exec.Command(os.Args[0], "-test.list=^(Test|Fuzz|Example)").Output()
	if err != nil || len(list) == 0 {
		fmt.Println("--- FAIL: cannot list the tests:", err)
		return 1
	}

	os.Setenv(batchVariable, "1")
	processes := runtime.GOMAXPROCS(0) + 1 // the tests also wait
	var running errgroup.Group
	running.SetLimit(processes)
	var printing sync.Mutex
	for _, pattern := range deal(strings.Fields(string(list)), processes*batchesPerProcess) {
		running.Go(func() error {
			out, err := exec.Command(os.Args[0], slices.Concat(os.Args[1:],
				[]string{"-test.run=" + pattern})...).CombinedOutput()
			printing.Lock()
			defer printing.Unlock()
			os.Stdout.Write(bytes.TrimSuffix(out, []byte("PASS\n")))
			return err
		})
	}
	if err := running.Wait(); err != nil {
		fmt.Println("FAIL:", err)
		return 1
	}
	fmt.Println("PASS")
	return 0
}

func TestEachTestIsInOneBatch(t *testing.T) {
	require.Equal(t, []string{"^(A|C|E)$", "^(B|D)$"}, deal([]string{"A", "B", "C", "D", "E"}, 2))
	require.Equal(t, []string{"^(A)$"}, deal([]string{"A"}, 8))
}
