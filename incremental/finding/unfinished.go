package finding

// The kinds for an examination that has ended without a result. They show no damage, only that some may go unnoticed.
const (
	UnfinishedCheckFS     Kind = "unfinished-check-fs"
	UnfinishedObjectCheck Kind = "unfinished-object-check"
	UnfinishedComparison  Kind = "unfinished-comparison" // of Data.fs with its backups
	UnfinishedBlobAudit   Kind = "unfinished-blob-audit" // of the blob directory

	// These are about a repository, and are stored beside Data.fs if that takes no file.
	UnfinishedVerify Kind = "unfinished-verify"
	UnfinishedDrill  Kind = "unfinished-drill"
)

// sought has the damage that each of those examinations looks for. Whatever clears that damage has done its work.
var sought = map[Kind]Kind{
	UnfinishedCheckFS:     DamagedData,
	UnfinishedObjectCheck: DamagedObjects,
	UnfinishedComparison:  AlteredData,
	UnfinishedBlobAudit:   DamagedBlobs,
	UnfinishedVerify:      DamagedRepository,
	UnfinishedDrill:       UnfinishedDrill, // only a drill does
}

// IsUnfinished reports whether a kind stands for an examination without a result.
func (k Kind) IsUnfinished() bool { return sought[k] != "" }

// ext returns the extension of the files of a kind. A release takes an unknown kind in a .json file for damage that it
// cannot clear, and would refuse every prune and handover. It ignores other extensions.
func (k Kind) ext() string {
	if k.IsUnfinished() {
		return ".unfinished"
	}
	return fileExt
}
