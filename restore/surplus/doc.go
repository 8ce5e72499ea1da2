// Package surplus saves the transactions that a Data.fs has and its master's history does not, before they are given
// up. rejoin does that for a former master, and a standby for a rollback.
//
// The saved file is Data.fs.diverged-<tid>: the end of Data.fs ([Surplus.SaveEnd]), or all of it. Beside it are a
// listing for people ([Surplus.List]) and a blob directory ([Surplus.SaveBlobs]).
//
// Promises: Data.fs and its blob directory are never changed. No saved file is overwritten. What a method has saved is
// durable when it returns, and each can be repeated after a crash.
package surplus
