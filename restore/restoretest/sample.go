package restoretest

import "testing"

// Sample returns all cases, or under -short each nth, shifted by row. An inner loop that passes the index of its outer
// loop as the row walks the diagonals of their matrix: any n rows in sequence have each case once.
func Sample[T any](cases []T, n, row int) (some []T) {
	for i, c := range cases {
		if Sampled(i, n, row) {
			some = append(some, c)
		}
	}
	return some
}

// Sampled reports whether Sample has the case with that index.
func Sampled(i, n, row int) bool { return !testing.Short() || i%n == row%n }
