package finding

import (
	"cmp"
	"errors"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
)

// Kind is what an examination looks for. A record of a later release may have kinds that this one does not know.
type Kind string

// The kinds about Data.fs.
const (
	DamagedData   Kind = "damaged-data"
	IncompleteEnd Kind = "incomplete-end" // bytes after the last commit are not a transaction
	UnorderedTIDs Kind = "unordered-tids"

	AlteredData        Kind = "altered-data"        // bytes differ from their backup, and no pack explains it
	DamagedObjects     Kind = "damaged-objects"     // ZODB cannot load them; with Thorough, also blobs were looked for
	DanglingReferences Kind = "dangling-references" // with Thorough, they come from other databases
)

// The kinds about a repository, and about the database that is backed up into it.
const (
	DamagedRepository Kind = "damaged-repository"
	DamagedChain      Kind = "damaged-chain"     // the newest one has a damaged header, as Data.fs had it
	LostTransactions  Kind = "lost-transactions" // that the repository has, and Data.fs had
	DamagedBlobs      Kind = "damaged-blobs"     // in the blob directory; the repository has them
	UnsavedBlobs      Kind = "unsaved-blobs"     // neither the blob directory nor the repository has them
	LinkedBlobs       Kind = "linked-blobs"      // they are hard links of their backups, unasked
	BlobsLeftOut      Kind = "blobs-left-out"    // backup, or watch, was not given the blob directory

	// ReplacedUnderServer: a server commits, or has committed, into a file that is no longer Data.fs.
	ReplacedUnderServer Kind = "replaced-under-server"
)

// AbandonedTransactions is the kind for transactions that a promotion has left in the repository that the node
// followed. It is stored beside Data.fs, and only a person clears it.
const AbandonedTransactions Kind = "abandoned-transactions"

// MisnamedBlob is the kind for a blob whose record has a damaged oid or tid. It is stored in the repository, and only
// a person clears it: after a pack the database looks sound, with an older content or without the object.
const MisnamedBlob Kind = "misnamed-blob"

// UncomparedData is the kind for a full backup that could not be compared with the chain before it. It is stored in
// the repository, and its subject is the first entry of that chain. With the depth Recent, the comparison only waits
// for a target, and the subject is Data.fs.
const UncomparedData Kind = "uncompared-data"

// IsOfData reports whether a kind is about Data.fs alone. Such findings are stored beside that file.
func (k Kind) IsOfData() bool {
	return k == DamagedData || k == IncompleteEnd || k == UnorderedTIDs || k == AlteredData || k == DamagedObjects ||
		k == DanglingReferences || k == UnfinishedCheckFS || k == UnfinishedObjectCheck || k == UnfinishedComparison
}

// IsOfNode reports whether a kind is about the node that backs up into a repository, and not about the repository.
func (k Kind) IsOfNode() bool {
	return k.IsOfData() || k == LostTransactions || k == DamagedBlobs || k == UnsavedBlobs || k == BlobsLeftOut ||
		k == ReplacedUnderServer || k == DamagedChain || k == UnfinishedBlobAudit || k == LinkedBlobs
}

// IsWarning reports whether a finding of this kind endangers no data that is backed up. All others are critical.
func (k Kind) IsWarning() bool { return triage.Recorded(string(k)).Level == triage.Warning }

// Depth is how much of its subject an examination covers. Only depths of the same kind are compared.
type Depth int

// The depths.
const (
	Recent   Depth = 1 // what is new since the last backup, or a sample
	Broad    Depth = 2 // all of it: the structure of Data.fs, the stored hashes of increments, the sizes of blobs
	Thorough Depth = 3 // also the pointers in Data.fs, and the content of increments and blobs
)

// Finding is a fault that a command has found.
type Finding struct {
	Kind    Kind      `json:"finding_kind"`
	Subject string    `json:"subject"` // the path or URL, as that command named it
	Depth   Depth     `json:"depth"`
	Found   time.Time `json:"found_at,omitzero"` // zero: not known
	Host    string    `json:"host,omitempty"`
	Problem string    `json:"problem"`
	Master            // for a kind that IsOfNode, in a repository; zero: not known
	// TID is, for LostTransactions, one that the repository has and Data.fs does not: the last one, if that is so.
	// It is 0 if packs may have removed them all. For AlteredData, a comparison must reach it to clear the finding.
	TID filestorage.TID `json:"tid,omitzero"`

	next     fault.Step
	isPutOff bool          // see fault.PutOff
	extent   extent.Extent // see WithExtent
}

// Master identifies the node that a finding in a repository is about: after a failover, another node may back up into
// the same repository. An epoch has one master, whatever its host is called.
type Master struct {
	Epoch int    `json:"epoch,omitempty"`
	Data  string `json:"data,omitempty"` // with Finding.Host, it identifies the same node in a later epoch
}

// New returns the finding for an error, with its next step.
func New(kind Kind, depth Depth, subject string, err error) Finding {
	return Finding{Kind: kind, Subject: subject, Depth: depth, Problem: fault.Line(err), next: fault.NextStep(err),
		isPutOff: errors.Is(err, fault.PutOff)}
}

// Err returns the problem as an error with its next step.
func (f Finding) Err() error {
	err := fault.New(nil, "%s", f.Problem).Remedy("%s", f.next)
	if f.isPutOff {
		err.Kind = fault.PutOff
	}
	return err
}

// LeftOut returns the finding of a backup into a repository that was not given the blob directory. likely is where
// that seems to be, or "".
func LeftOut(repo, likely string) Finding {
	problem := fault.New(nil, "%s: the last backup did not include the blobs", repo)
	if likely != "" {
		problem.What += ", which are probably in " + likely
	}
	return New(BlobsLeftOut, Recent, repo, problem.
		Remedy("if the repository and its targets have space for the blobs: %s\n"+
			"for a live backup or the service, add that directory as the setting \"blobs\", and restart it\n"+
			"if there are no blobs, or another tool backs them up, give each backup --no-blobs, or set \"no-blobs\"",
			fault.Run("backup", "--blobs", cmp.Or(likely, "DIR"))))
}

// Unordered returns the finding of a Data.fs whose tids do not increase.
func Unordered(data string) Finding {
	return New(UnorderedTIDs, Broad, data, fault.New(nil, "%s cannot be packed, because its tids do not increase",
		data).Remedy("nothing is lost: a clock was set back. Copy the file to a new file with ZODB's "+
		"copyTransactionsFrom"))
}
