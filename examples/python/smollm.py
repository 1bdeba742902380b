"""Runs SmolLM2 with CTranslate2, which is fast on a CPU and does without PyTorch and its gigabytes of GPU libraries."""

import json
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import ctranslate2
import ml_dtypes  # noqa: F401 (adds bfloat16, the type of the weights, to NumPy)
import numpy
from ctranslate2.specs import Activation, TransformerDecoderModelSpec
from huggingface_hub import hf_hub_download
from safetensors.numpy import load_file
from tokenizers import Tokenizer
from tokenizers.decoders import DecodeStream

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
SYSTEM = {"role": "system", "content": "You are a helpful AI assistant."}
# The model sees only the end of a longer conversation.
MAX_PROMPT_TOKENS = 2048
MAX_ANSWER_TOKENS = 512


class SmolLM:
    """The model, which is downloaded from Hugging Face on first use."""

    def __init__(self) -> None:
        self._tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
        self._tokenizer.enable_truncation(MAX_PROMPT_TOKENS, direction="left")
        with TemporaryDirectory() as folder:
            convert(self._tokenizer).save(folder)
            self._generator = ctranslate2.Generator(folder, intra_threads=1)

    def generate(self, messages: list[Any]) -> Iterator[str]:
        """Yields the next message of a conversation, token by token."""
        turns = "".join(f"<|im_start|>{turn['role']}\n{turn['content']}<|im_end|>\n" for turn in [SYSTEM, *messages])
        prompt = self._tokenizer.encode(f"{turns}<|im_start|>assistant\n").tokens
        # A character may span several tokens.
        decoder = DecodeStream(skip_special_tokens=True)
        for step in self._generator.generate_tokens(prompt, max_length=MAX_ANSWER_TOKENS, repetition_penalty=1.1):
            if text := decoder.step(self._tokenizer, step.token_id):
                yield text


def convert(tokenizer: Tokenizer) -> Any:
    """Describes the model, a Llama, to CTranslate2. The converter of that library would need PyTorch."""
    config = json.loads(Path(hf_hub_download(MODEL, "config.json")).read_bytes())
    tensors = load_file(hf_hub_download(MODEL, "model.safetensors"))

    def weights(*names: str) -> Any:
        return numpy.concatenate([tensors[f"model.{name}.weight"] for name in names]).astype(numpy.float32)

    spec = TransformerDecoderModelSpec.from_config(
        config["num_hidden_layers"],
        config["num_attention_heads"],
        num_heads_kv=config["num_key_value_heads"],
        activation=Activation.SWISH,
        ffn_glu=True,
        rms_norm=True,
        rotary_dim=0,
        rotary_interleave=False,
        rotary_base=config["rope_theta"],
    )
    decoder = spec.decoder
    decoder.scale_embeddings = False
    decoder.embeddings.weight = decoder.projection.weight = weights("embed_tokens")
    decoder.layer_norm.gamma = weights("norm")
    for number, layer in enumerate(decoder.layer):
        attention, ffn, prefix = layer.self_attention, layer.ffn, f"layers.{number}"
        attention.layer_norm.gamma = weights(f"{prefix}.input_layernorm")
        attention.linear[0].weight = weights(*(f"{prefix}.self_attn.{part}_proj" for part in "qkv"))
        attention.linear[1].weight = weights(f"{prefix}.self_attn.o_proj")
        ffn.layer_norm.gamma = weights(f"{prefix}.post_attention_layernorm")
        ffn.linear_0.weight = weights(f"{prefix}.mlp.gate_proj")
        ffn.linear_0_noact.weight = weights(f"{prefix}.mlp.up_proj")
        ffn.linear_1.weight = weights(f"{prefix}.mlp.down_proj")

    spec.register_vocabulary([tokenizer.id_to_token(number) for number in range(config["vocab_size"])])
    spec.config.bos_token = tokenizer.id_to_token(config["bos_token_id"])
    spec.config.eos_token = spec.config.unk_token = tokenizer.id_to_token(config["eos_token_id"])
    spec.config.layer_norm_epsilon = config["rms_norm_eps"]
    spec.validate()
    spec.optimize(quantization="int8")
    return spec
