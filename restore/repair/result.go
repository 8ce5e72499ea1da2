package repair

import (
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
)

// listed is the number of files, and of problems, that a Result lists.
const listed = 1000

// Result says what a repair has done, or with DryRun would do.
type Result struct {
	Repository string `json:"repository"`
	DryRun     bool   `json:"dry_run"`
	// Found is the comparison of Data.fs before the repair; nil for the repair of a repository.
	Found *scrub.Report `json:"data_check,omitempty"`
	Bytes int64         `json:"repaired_bytes"`       // of Data.fs
	Saved string        `json:"saved_path,omitempty"` // the file with the bytes that were there
	// Files are the first blobs of the blob directory, or files of the repository, that were restored.
	Files     []string `json:"repaired_files"`
	FileCount int64    `json:"repaired_file_count"`
	Problems  []string `json:"problems"` // the first ones that are left
	OK        bool     `json:"ok"`

	// OIDs are the first objects with damage outside Found, repaired or not.
	OIDs []filestorage.OID `json:"-"`

	left  int
	first error
}

func (r *Result) restored(file string) {
	if slices.Contains(r.Files, file) { // a dry run finds it with each copy
		return
	}
	if r.FileCount++; r.FileCount <= listed {
		r.Files = append(r.Files, file)
	}
}

func (r *Result) damaged(oid filestorage.OID) {
	if len(r.OIDs) < listed {
		r.OIDs = append(r.OIDs, oid)
	}
}

// leave notes damage that is not repaired.
func (r *Result) leave(err error) {
	if r.left++; r.left == 1 {
		r.first = err
	}
	if r.left <= listed {
		r.Problems = append(r.Problems, err.Error())
	}
}

// end sets OK, and returns the error about the damage that is left.
func (r *Result) end() error {
	if r.OK = r.left == 0; r.OK {
		return nil
	}
	e := fault.New(fault.Corrupt, "%s cannot be repaired; the first", fault.Count(r.left, "fault")).Because(r.first)
	if r.left == 1 {
		e.What = "1 fault cannot be repaired"
	}
	if r.DryRun || r.Bytes+r.FileCount == 0 {
		return e.Keeping("nothing was changed")
	}
	return e.Keeping("the other damage was repaired")
}
