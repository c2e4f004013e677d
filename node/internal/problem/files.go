package problem

import "github.com/quorate/quorate/node/api"

// Errors of files.
var (
	FileNotFound = declare(entry{
		code: "file_not_found", status: 404, layer: 4, retry: api.RetryNo,
		meaning: "The task has no file of that name, its upload has not finished, or the task was erased.",
		hint:    "list the task's steps; a file is a step of kind file in the state done",
	})
	UploadReplaced = declare(entry{
		code: "upload_replaced", status: 409, layer: 4, retry: api.RetryNo,
		meaning: "A later upload of the same file began before this one had finished.",
		hint:    "upload a file only once at a time",
	})
	BadRange = declare(entry{
		code: "bad_range", status: 416, layer: 2, retry: api.RetryNo,
		meaning: "The Range header is malformed, or starts after the end of the file.",
		hint:    "request bytes within the file, such as bytes=0-1023",
	})
	FileDiffers = declare(entry{
		code: "file_differs", status: 412, layer: 2, retry: api.RetryNo,
		meaning: "The file does not match the If-Match header, because a retry of its task has stored it again.",
		hint:    "download the whole file again",
	})
)
