//! The validators' keys. They are fixed and public, so that no code signs with a real wallet.

use data_encoding::HEXLOWER;
use p256::ecdsa::signature::Signer as _;
use p256::ecdsa::{Signature, SigningKey};
use sha2::{Digest as _, Sha256};

use super::MAGIC;
use super::hub::{CATEGORY, sized};

const BASE58: &[u8; 58] = b"123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";
/// The instruction that pushes the bytes after their length.
const PUSH: u8 = 0x0c;
/// The system call that checks one signature.
const CHECK_SIGNATURE: [u8; 5] = [0x41, 0x56, 0xe7, 0xb3, 0x27];

/// A validator's account.
pub(super) struct Account {
    /// Each of the 32 bytes of its secret key.
    secret: u8,
    /// The RIPEMD-160 of the SHA-256 of its verification script.
    script_hash: &'static str,
}

/// The accounts in dBFT's order, which is that of their keys' X coordinates.
pub(super) static ACCOUNTS: [Account; 7] = [
    Account { secret: 5, script_hash: "fce44bce120498d522532dcd91c5eff95ad90400" },
    Account { secret: 7, script_hash: "916dddd47f4e576a113f9194068f3041a7d98533" },
    Account { secret: 2, script_hash: "dd917971100b2a9e1fd6ea14d81743c2e0b8f31d" },
    Account { secret: 3, script_hash: "9fc9983dc57bd8f3624fbdaac5158d69ec8edf8f" },
    Account { secret: 1, script_hash: "6380ce3d7de7855bc5c1076d3b515eda380d2e90" },
    Account { secret: 4, script_hash: "c813811ee73aeefef8ef081383180d6e0ed03ab1" },
    Account { secret: 6, script_hash: "8aa03df260b172c290051b11ded22faf15c9ed39" },
];

impl Account {
    fn key(&self) -> SigningKey {
        SigningKey::from_slice(&[self.secret; 32]).expect("the constant is a valid scalar")
    }

    pub(super) fn public_key(&self) -> Vec<u8> {
        self.key().verifying_key().to_sec1_point(true).as_bytes().to_vec()
    }

    /// Returns the secret key in the wallet import format.
    pub(super) fn wif(&self) -> String {
        let mut bytes = vec![0x80];
        bytes.extend([self.secret; 32]);
        bytes.push(1);
        let check = Sha256::digest(&Sha256::digest(&bytes)[..]);
        bytes.extend_from_slice(&check[..4]);
        // The digits of base 58, the lowest first.
        let mut digits: Vec<usize> = Vec::new();
        for byte in bytes {
            let mut carry = usize::from(byte);
            for digit in &mut digits {
                carry += *digit << 8;
                (*digit, carry) = (carry % 58, carry / 58);
            }
            while carry > 0 {
                digits.push(carry % 58);
                carry /= 58;
            }
        }
        digits.iter().rev().map(|digit| char::from(BASE58[*digit])).collect()
    }

    /// Signs the hash of a block or a payload for this network.
    pub(super) fn sign(&self, hash: &[u8]) -> Vec<u8> {
        let signature: Signature = self.key().sign(&[&MAGIC.to_le_bytes()[..], hash].concat());
        signature.to_bytes()[..].to_vec()
    }

    /// Returns the signed payload with `message`, which is about the block at `height`.
    pub(super) fn payload(&self, height: u32, message: &[u8]) -> Vec<u8> {
        let sender = HEXLOWER.decode(self.script_hash.as_bytes()).expect("the constant is hex");
        let mut payload = CATEGORY.to_vec();
        // The first and the last block for which it is valid.
        payload.extend([0, height].into_iter().flat_map(u32::to_le_bytes));
        payload.extend(sender);
        payload.extend(sized(message));
        let invocation = [vec![PUSH], sized(&self.sign(&Sha256::digest(&payload)[..]))].concat();
        let verification = [vec![PUSH], sized(&self.public_key()), CHECK_SIGNATURE.to_vec()];
        // One witness.
        [payload, vec![1], sized(&invocation), sized(&verification.concat())].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accounts_are_in_the_order_of_the_validators() {
        assert!(ACCOUNTS.iter().map(|it| it.public_key().split_off(1)).is_sorted());
    }

    /// neo-go 0.120.0 imported this WIF, and listed this key for it.
    #[test]
    fn an_account_has_the_key_that_its_wallet_gets() {
        assert_eq!(ACCOUNTS[4].wif(), "KwFfNUhSDaASSAwtG7ssQM1uVX8RgX5GHWnnLfhfiQDigjioWXHH");
        assert_eq!(
            HEXLOWER.encode(&ACCOUNTS[4].public_key()),
            "026ff03b949241ce1dadd43519e6960e0a85b41a69a05c328103aa2bce1594ca16"
        );
    }
}
