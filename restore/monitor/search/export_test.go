package search

// WithBudget returns a searcher whose calls read about so many bytes.
func WithBudget(bytes int64) *Searcher { return &Searcher{budget: bytes} }
