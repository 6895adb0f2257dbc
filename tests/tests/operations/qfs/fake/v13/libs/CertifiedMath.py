"""Part of the FAKE engine: the bridge only constructs this class."""


class CertifiedMath:
    """Has no behaviour."""
