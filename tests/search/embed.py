"""Makes the file of embeddings for `cost.py`, with the model all-MiniLM-L6-v2 from Hugging Face.

usage: python tests/search/embed.py LINES.txt VECTORS.npy

Needs the packages huggingface-hub, numpy, onnxruntime and tokenizers 1.0.
Takes 50,500 distinct lines of over 20 characters.
"""

import random
import sys
from pathlib import Path

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

TEXT, FILE = sys.argv[1:]
MODEL, COUNT = "Xenova/all-MiniLM-L6-v2", 50_500

lines = sorted({line for line in Path(TEXT).read_text(errors="replace").splitlines() if len(line) > 20})
random.Random(1).shuffle(lines)
settings = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
settings.padding = None
tokenizer = settings.compile()
model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model_quantized.onnx"))


def embed(line: str) -> np.ndarray:
    ids = np.array([tokenizer.encode(line).ids])
    inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
    mean = model.run(None, inputs)[0][0].mean(axis=0)
    return mean / np.linalg.norm(mean)


np.save(FILE, np.array([embed(line) for line in lines[:COUNT]], dtype="f"))
