"""An agent that computes text embeddings with a small ONNX model."""

import sys

import numpy
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

from agenthub import Hub, Job, Task

MODEL = "Xenova/all-MiniLM-L6-v2"


def main(address: str, agent: str) -> None:
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.enable_truncation(256)
    tokenizer.enable_padding()
    options = onnxruntime.SessionOptions()
    # To use more cores, start more agents.
    options.intra_op_num_threads = 1
    network = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model_quantized.onnx"), options)

    def embed(task: Task, job: Job) -> object:
        texts = tokenizer.encode_batch(task.json())
        mask = numpy.array([text.attention_mask for text in texts])
        tokens = numpy.array([text.ids for text in texts])
        inputs = {"input_ids": tokens, "attention_mask": mask, "token_type_ids": numpy.zeros_like(tokens)}
        [vectors] = network.run(None, inputs)
        # Mean pooling without the padding tokens, normalized to unit length.
        sums = (vectors * mask[:, :, None]).sum(axis=1)
        return sums / numpy.linalg.norm(sums, axis=1, keepdims=True)

    hub = Hub(address, agent)
    hub.work("type:embed", embed, concurrency=2)
    hub.wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
