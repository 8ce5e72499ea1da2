package filestorage

// RootOID is the oid of the root object, from which a pack determines what is reachable.
const RootOID OID = 0

// IsEmpty reports whether the transaction changes no object. It has no record, or only one that keeps the root. A
// transaction whose record cannot be read does not count as empty.
func (t Transaction) IsEmpty() bool {
	size := int64(t.Length) - t.HeaderLen()
	if size != DataHeaderSize+backSize {
		return size == 0
	}
	r, err := t.file.RecordAt(t.Pos + t.HeaderLen())
	return err == nil && r.KeepsRoot()
}

// KeepsRoot reports whether the record is one of the root whose back pointer leads to the root's previous record.
func (h DataHeader) KeepsRoot() bool { return h.OID == RootOID && h.Back != 0 && h.Back == h.Prev }
