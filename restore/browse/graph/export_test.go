package graph

// LinkReserve lets a test take the room for links away.
var LinkReserve = &linkReserve
