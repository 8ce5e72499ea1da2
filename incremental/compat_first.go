package incremental

// This file keeps the names of the first release that the second one did not have.

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Of package codec.

//go:fix inline
type (
	Codec  = codec.Codec
	Effort = codec.Effort
)

// CodecByName is [codec.ByName].
//
//go:fix inline
func CodecByName(name string) (codec.Codec, error) {
	return codec.ByName(name)
}

// Of package history.

//go:fix inline
type (
	Kind = history.Kind
)

//go:fix inline
const (
	Delta = history.Delta
	Full  = history.Full
)

// Of package repository.

//go:fix inline
type (
	Answer = repository.StandbyStatus
)

// ReadAnswers is [repository.ReadStandbyStatuses].
//
//go:fix inline
func ReadAnswers(ctx context.Context, src backend.Source) ([]repository.StandbyStatus, []repository.Problem, error) {
	return repository.ReadStandbyStatuses(ctx, src)
}
