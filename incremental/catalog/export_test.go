package catalog

// SpanUpTo is for the tests that need restoretest, which imports this package.
var SpanUpTo = spanUpTo
