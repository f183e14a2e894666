//! Files in, samples or errors out.
