package filestorage

// IsBlob reports whether data is that of a blob's data record: the first pickle is exactly the class ZODB.blob.Blob
// (ZODB: is_blob_record in blob.py). IsBlob unpacks data that zc.zlibstorage compressed.
//
// The first HeadSize bytes of the data are enough. A record with a back pointer has no data: pass the data of the
// record to which it leads.
func IsBlob(data []byte) bool { return hasBlobClass(unpacked(data)) }
