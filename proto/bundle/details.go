package bundle

// DetailsFile is the name of the only file in a details bundle. The file contains an upload's
// pb.UploadDetails.
const DetailsFile = "details"
